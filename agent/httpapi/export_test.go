package httpapi

import (
	"context"
	"log/slog"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sheaf-run/agent/api"
)

// Row is a row of the table of endpoints, for tests outside the package.
type Row struct {
	Method, Path string
	Capability   Capability
	Scope        string // the scope's name
	Operation    *huma.Operation
}

// Table returns the table of endpoints with their descriptions in the OpenAPI document.
func Table() []Row {
	a := New(Config{Self: func() api.Self { return api.Self{} }, Health: func(context.Context) api.Health {
		return api.Health{}
	}, Logger: slog.New(slog.DiscardHandler)})
	var rows []Row
	for _, e := range endpoints {
		rows = append(rows, Row{e.method, e.path, e.capability, e.scope.name, documentedOperation(a.document(), e)})
	}
	return rows
}
