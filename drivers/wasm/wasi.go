package wasm

import (
	"context"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/sheaf-run/agent/drivers/wasm/guestfs"
)

// Errors of WASI preview 1. wazero's file systems can return neither ENOSPC nor EXDEV.
const (
	errnoNoSpace      = 51
	errnoNotSupported = 58
	errnoCrossDevice  = 75
)

// allocatingCalls are the functions of WASI that may fail at the limit of /tmp.
var allocatingCalls = []string{"fd_write", "fd_pwrite", "path_open", "path_create_directory", "path_symlink"}

// crossingCalls are the functions of WASI for which ENOTSUP means that two paths are in different mounts. Programs that move a file copy
// it after EXDEV.
var crossingCalls = []string{"path_rename", "path_link"}

// instantiateWASI adds wazero's WASI to a runtime, and makes it report a full /tmp and paths in different mounts, and wait for
// deadlines.
func instantiateWASI(ctx context.Context, runtime wazero.Runtime, tmp *guestfs.Tmp) error {
	builder := runtime.NewHostModuleBuilder(wasi_snapshot_preview1.ModuleName)
	wasi_snapshot_preview1.NewFunctionExporter().ExportFunctions(builder)
	original, err := builder.Compile(ctx)
	if err != nil {
		return err
	}
	definitions := original.ExportedFunctions()
	correctErrors := func(names []string, correct func(errno uint64) uint64) {
		for _, name := range names {
			def := definitions[name]
			call := def.GoFunction().(api.GoModuleFunction)
			wrapper := api.GoModuleFunc(func(ctx context.Context, guest api.Module, stack []uint64) {
				call.Call(ctx, guest, stack)
				stack[0] = correct(stack[0])
			})
			builder.NewFunctionBuilder().WithGoModuleFunction(wrapper, def.ParamTypes(), def.ResultTypes()).Export(name)
		}
	}
	correctErrors(allocatingCalls, func(errno uint64) uint64 {
		if tmp.TakeFull() {
			return errnoNoSpace
		}
		return errno
	})
	correctErrors(crossingCalls, func(errno uint64) uint64 {
		if errno == errnoNotSupported {
			return errnoCrossDevice
		}
		return errno
	})
	poll := definitions["poll_oneoff"]
	builder.NewFunctionBuilder().
		WithGoModuleFunction(withDeadlines(poll, definitions["clock_time_get"]), poll.ParamTypes(), poll.ResultTypes()).
		Export("poll_oneoff")
	if err := original.Close(ctx); err != nil {
		return err
	}
	_, err = builder.Instantiate(ctx)
	return err
}
