package kube

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
)

// exitCode has the machine code for exit(0) on Linux.
var exitCode = map[string]struct {
	machine elf.Machine
	code    string
}{
	"amd64": {elf.EM_X86_64, "\x31\xff" + "\xb8\x3c\x00\x00\x00" + "\x0f\x05"},              // xor edi, edi; mov eax, 60; syscall
	"arm64": {elf.EM_AARCH64, "\x00\x00\x80\xd2" + "\xa8\x0b\x80\xd2" + "\x01\x00\x00\xd4"}, // mov x0, 0; mov x8, 93; svc 0
}

// noopProgram returns a static program that exits with 0. A probe needs one: its image may have no program that is safe to run, and CRI-O
// refuses a container whose program is missing. The agent would do, but this fits into a Secret, so a probe need not wait for the relay.
// On another architecture it fails to run, which also ends the probe.
func noopProgram(arch string) []byte {
	const address, headerSize, segmentSize = 0x400000, 64, 56
	target, ok := exitCode[arch]
	if !ok {
		target = exitCode["amd64"]
	}
	size := uint64(headerSize + segmentSize + len(target.code))
	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(target.machine), Version: uint32(elf.EV_CURRENT),
		Entry: address + headerSize + segmentSize, Phoff: headerSize, Ehsize: headerSize, Phentsize: segmentSize, Phnum: 1}
	copy(header.Ident[:], append([]byte(elf.ELFMAG), byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)))
	segment := elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: address, Paddr: address, Filesz: size,
		Memsz: size, Align: 0x10000}
	var program bytes.Buffer
	for _, part := range []any{header, segment, []byte(target.code)} {
		_ = binary.Write(&program, binary.LittleEndian, part) // all have fixed sizes
	}
	return program.Bytes()
}
