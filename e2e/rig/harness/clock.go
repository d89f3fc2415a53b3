package harness

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// setClock offsets the wall clock of a frozen process. Programs read the clock through the vDSO, so setClock replaces that
// function with one that makes the system call and adds the offset. It returns false if a thread is executing the vDSO.
func setClock(pid int, offset time.Duration) (done bool, err error) {
	proc := filepath.Join("/proc", strconv.Itoa(pid))
	start, end, err := vdsoRange(proc)
	if err != nil {
		return false, err
	}
	threads, err := filepath.Glob(filepath.Join(proc, "task", "*", "syscall"))
	if err != nil {
		return false, err
	}
	for _, name := range threads {
		content, err := os.ReadFile(name)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		fields := strings.Fields(string(content)) // ends with the instruction pointer, or is "running"
		if pc, err := strconv.ParseUint(fields[len(fields)-1], 0, 64); err != nil || pc >= start && pc < end {
			return false, nil
		}
	}
	memory, err := os.OpenFile(filepath.Join(proc, "mem"), os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer memory.Close()
	image := make([]byte, end-start)
	if _, err := memory.ReadAt(image, int64(start)); err != nil {
		return false, fmt.Errorf("read the vDSO: %w", err)
	}
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return false, err
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return false, err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			_, err := memory.WriteAt(patchedClockGettime(offset), int64(start+s.Value))
			return err == nil, err
		}
	}
	return false, errors.New("the vDSO has no clock_gettime")
}

// vdsoRange returns the addresses of the vDSO of a process.
func vdsoRange(proc string) (start, end uint64, err error) {
	maps, err := os.ReadFile(filepath.Join(proc, "maps"))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, "[vdso]") {
			_, err := fmt.Sscanf(line, "%x-%x", &start, &end)
			return start, end, err
		}
	}
	return 0, 0, errors.New("the process has no vDSO")
}

// patchedClockGettime returns clock_gettime for x86-64, with offset added to the wall clock.
func patchedClockGettime(offset time.Duration) []byte {
	code := []byte{
		0xb8, 228, 0, 0, 0, // mov eax, SYS_clock_gettime
		0x0f, 0x05, // syscall
		0x85, 0xff, // test edi, edi: CLOCK_REALTIME is 0
		0x75, 13, // jne to ret
		0x48, 0xb9, // mov rcx, the seconds
	}
	code = binary.LittleEndian.AppendUint64(code, uint64(int64(offset/time.Second)))
	return append(code,
		0x48, 0x01, 0x0e, // add [rsi], rcx
		0xc3, // ret
	)
}
