// Package reaper builds the program that is PID 1 of a container with one task. PID 1 becomes the
// parent of every orphan and has to wait for it. Few programs do, and zombies count against the container's
// limit of processes. The reaper passes signals on and ends with the task. Its exit code is the task's, or
// 128 plus the number of the signal that terminated the task.
//
// It is some 500 bytes of machine code without a runtime, since each container starts one: the agent's own
// binary would cost more than the container does. Its source is the assembly of this package.
package reaper

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/drivers/background"
)

// codeSize is an upper bound of the size of the assembled code. The bytes after the code never run.
const codeSize = 768

// Timeout is how long the reaper can wait for background processes. The assembly has it too.
const Timeout = time.Minute

// loadAddress is the usual load address of a program.
const loadAddress = 0x400000

// Program returns the reaper as an ELF file; nil on architectures without one.
func Program() []byte {
	machineCode := code()
	if machineCode == nil {
		return nil
	}
	const headerSize = 64 + 2*56 // the sizes of an ELF header and two program headers
	file := elf.Header64{
		Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:  uint16(elf.ET_EXEC), Machine: uint16(machine), Version: uint32(elf.EV_CURRENT),
		Entry: loadAddress + headerSize, Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 2,
	}
	segments := [2]elf.Prog64{
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: loadAddress, Paddr: loadAddress,
			Filesz: headerSize + codeSize,
			Memsz:  headerSize + codeSize, Align: 1 << 16},
		{Type: uint32(elf.PT_GNU_STACK), Flags: uint32(elf.PF_R | elf.PF_W), Align: 16},
	}
	var b bytes.Buffer
	for _, part := range []any{file, segments, machineCode} {
		if err := binary.Write(&b, binary.LittleEndian, part); err != nil {
			panic("write an ELF file: " + err.Error()) // impossible: all parts have a fixed size
		}
	}
	return b.Bytes()
}

// Args returns the arguments of a reaper at path that runs a command. The reaper tries the candidates as the
// command's path. With awaits, a command that succeeds is followed by a wait of [Timeout] for the rest of its process group.
func Args(path string, candidates, command []string, awaits bool) []string {
	notice, expired := "", ""
	if awaits {
		notice, expired = background.Lines("a background process", Timeout)
	}
	args := make([]string, 0, 6+len(candidates)+len(command))
	args = append(args, path,
		fmt.Sprintf("exec %s: exec format error\n", command[0]),
		fmt.Sprintf("exec %s: it cannot be run: the interpreter or loader that it names is missing, or its user may not read it\n",
			command[0]), notice, expired)
	return append(append(append(args, candidates...), ""), command...)
}
