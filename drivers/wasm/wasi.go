package wasm

import (
	"context"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/sheaf-run/agent/drivers/wasm/guestfs"
)

// errnoNoSpace is ENOSPC in WASI preview 1.
const errnoNoSpace = 51

// allocatingCalls are the functions of WASI that may fail at the limit of /tmp.
var allocatingCalls = []string{"fd_write", "fd_pwrite", "path_open", "path_create_directory", "path_symlink"}

// instantiateWASI adds wazero's WASI to a runtime, and makes it report a full /tmp.
func instantiateWASI(ctx context.Context, runtime wazero.Runtime, tmp *guestfs.Tmp) error {
	builder := runtime.NewHostModuleBuilder(wasi_snapshot_preview1.ModuleName)
	wasi_snapshot_preview1.NewFunctionExporter().ExportFunctions(builder)
	original, err := builder.Compile(ctx)
	if err != nil {
		return err
	}
	definitions := original.ExportedFunctions()
	for _, name := range allocatingCalls {
		def := definitions[name]
		call := def.GoFunction().(api.GoModuleFunction)
		wrapper := api.GoModuleFunc(func(ctx context.Context, guest api.Module, stack []uint64) {
			call.Call(ctx, guest, stack)
			if tmp.TakeFull() {
				stack[0] = errnoNoSpace
			}
		})
		builder.NewFunctionBuilder().WithGoModuleFunction(wrapper, def.ParamTypes(), def.ResultTypes()).Export(name)
	}
	if err := original.Close(ctx); err != nil {
		return err
	}
	_, err = builder.Instantiate(ctx)
	return err
}
