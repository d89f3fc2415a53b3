package launch

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/zeebo/xxh3"
)

// machines lists what `uname -m` prints on the machines that run a binary.
var machines = map[elf.Machine][]string{
	elf.EM_X86_64:    {"x86_64"},
	elf.EM_AARCH64:   {"aarch64", "arm64"},
	elf.EM_RISCV:     {"riscv64"},
	elf.EM_PPC64:     {"ppc64le"},
	elf.EM_S390:      {"s390x"},
	elf.EM_LOONGARCH: {"loongarch64"},
	elf.EM_ARM:       {"armv7l", "armv8l"},
	elf.EM_386:       {"i686"},
}

// Binary is an agent for Linux that can be copied to hosts. It stays open, so that an upgrade of the file does not change it.
type Binary struct {
	file     *os.File
	size     int64
	machines []string
	digest   func() (string, error)
	// Packed returns the content in the format of gzip, and SHA256 its digest. Both compute it once.
	Packed, SHA256 func() ([]byte, error)
}

// OpenBinaries opens the named agents, then this program if it is one for Linux, and then those that lie beside it.
func OpenBinaries(names []string) (list []*Binary, err error) {
	for _, name := range names {
		b, err := openBinary(name)
		if err != nil {
			return nil, fmt.Errorf("-agent-binary %q: %w", name, err)
		}
		list = append(list, b)
	}
	self, _ := os.Executable() // without it, there are none beside it
	self, _ = filepath.EvalSymlinks(self)
	beside := func(name string) string { return filepath.Join(filepath.Dir(self), name) }
	for _, name := range []string{"/proc/self/exe", beside("agent-linux-amd64"), beside("agent-linux-arm64")} {
		if b, err := openBinary(name); err == nil && filepath.IsAbs(name) {
			list = append(list, b)
		}
	}
	return list, nil
}

func openBinary(name string) (*Binary, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	info, statErr := f.Stat()
	header, err := elf.NewFile(f)
	if statErr != nil || err != nil || machines[header.Machine] == nil {
		return nil, errors.Join(errors.New("it is not a program for Linux"), f.Close())
	}
	b := &Binary{file: f, size: info.Size(), machines: machines[header.Machine]}
	b.digest = sync.OnceValues(func() (string, error) {
		sum := xxh3.New()
		_, err := io.Copy(sum, b.content())
		return fmt.Sprintf("%x", sum.Sum128().Bytes()), err
	})
	b.Packed = sync.OnceValues(func() ([]byte, error) {
		var packed bytes.Buffer
		zip, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
		_, err := io.Copy(zip, b.content())
		err = errors.Join(err, zip.Close())
		return packed.Bytes(), err
	})
	b.SHA256 = sync.OnceValues(func() ([]byte, error) {
		sum := sha256.New()
		_, err := io.Copy(sum, b.content())
		return sum.Sum(nil), err
	})
	return b, nil
}

// Machine returns what `uname -m` prints where the binary runs.
func (b *Binary) Machine() string { return b.machines[0] }

func (b *Binary) content() io.Reader { return io.NewSectionReader(b.file, 0, b.size) }

// selectBinary returns the first binary for a system and a machine, as uname prints them.
func selectBinary(list []*Binary, system, machine string) (*Binary, error) {
	if system != "Linux" {
		return nil, fmt.Errorf("it runs %.40q, and clients need Linux", system)
	}
	for _, b := range list {
		if slices.Contains(b.machines, machine) {
			return b, nil
		}
	}
	return nil, fmt.Errorf("its architecture is %.40q, for which there is no agent\n"+
		"get this version for Linux on that architecture, and add -agent-binary FILE", machine)
}

// AgentFor returns the first binary for a Linux machine, as uname prints it.
func AgentFor(list []*Binary, machine string) (*Binary, error) {
	return selectBinary(list, "Linux", machine)
}
