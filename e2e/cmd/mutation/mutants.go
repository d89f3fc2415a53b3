package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// mutant is a file in which a range of bytes is replaced.
type mutant struct {
	file        string
	line        int
	source      []byte
	start, end  int
	replacement string
	description string
}

func (m mutant) apply() []byte {
	return slices.Concat(m.source[:m.start], []byte(m.replacement), m.source[m.end:])
}

func (m mutant) String() string {
	text, _, _ := strings.Cut(string(m.source[m.start:m.end]), "\n")
	return fmt.Sprintf("%s:%d: %s: %s", m.file, m.line, m.description, text)
}

// findMutants returns the mutants of the product's lines that differ from a commit, in some paths or in all.
func findMutants(base string, paths []string) (mutants []mutant, _ error) {
	args := slices.Concat([]string{"diff", "-U0", "--no-color", "--no-prefix", base, "--"}, paths, []string{":!e2e"})
	diff, err := exec.CommandContext(context.Background(), "git", args...).Output()
	if err != nil {
		return nil, fmt.Errorf("compare with %s: %w", base, err)
	}
	for _, f := range changedFiles(string(diff)) {
		if !strings.HasSuffix(f.path, ".go") || strings.HasSuffix(f.path, "_test.go") {
			continue
		}
		source, err := os.ReadFile(f.path)
		if err != nil {
			return nil, err
		}
		found, err := mutate(f, source)
		if err != nil {
			return nil, err
		}
		mutants = append(mutants, found...)
	}
	return mutants, nil
}

type changedFile struct {
	path  string
	lines map[int]bool
}

// changedFiles returns the new lines of a diff without context.
func changedFiles(diff string) (files []changedFile) {
	for line := range strings.Lines(diff) {
		if path, ok := strings.CutPrefix(line, "+++ "); ok {
			files = append(files, changedFile{strings.TrimSpace(path), map[int]bool{}})
		} else if strings.HasPrefix(line, "@@ ") {
			firstText, countText, hasCount := strings.Cut(strings.Fields(line)[2], ",")
			first, _ := strconv.Atoi(firstText) // Git writes numbers
			count, _ := strconv.Atoi(countText)
			if !hasCount {
				count = 1
			}
			for i := range count {
				files[len(files)-1].lines[first+i] = true
			}
		}
	}
	return files
}

// mutate returns the mutants of a file. Each keeps the original code, so that its variables and imports stay in use.
func mutate(f changedFile, source []byte) (mutants []mutant, _ error) {
	positions := token.NewFileSet()
	tree, err := parser.ParseFile(positions, f.path, source, parser.ParseComments)
	if err != nil || ast.IsGenerated(tree) {
		return nil, err
	}
	add := func(n ast.Node, description, format string) {
		start, end := positions.Position(n.Pos()), positions.Position(n.End())
		if f.lines[start.Line] {
			replacement := fmt.Sprintf(format, source[start.Offset:end.Offset])
			mutants = append(mutants, mutant{f.path, start.Line, source, start.Offset, end.Offset, replacement, description})
		}
	}
	const alwaysTrue, alwaysFalse = "(true || (%s))", "(false && (%s))"
	skip := func(list []ast.Stmt) {
		for _, s := range slices.DeleteFunc(slices.Clone(list), func(s ast.Stmt) bool { return !isRemovable(s) }) {
			add(s, "left out", "if false { %s }")
		}
	}
	for n := range ast.Preorder(tree) {
		switch n := n.(type) {
		case *ast.IfStmt:
			add(n.Cond, "always true", alwaysTrue)
			add(n.Cond, "always false", alwaysFalse)
		case *ast.BinaryExpr:
			for _, operand := range []ast.Expr{n.X, n.Y} {
				if n.Op == token.LAND {
					add(operand, "always true", alwaysTrue)
				} else if n.Op == token.LOR {
					add(operand, "always false", alwaysFalse)
				}
			}
		case *ast.BlockStmt:
			skip(n.List)
		case *ast.CaseClause:
			skip(n.Body)
		}
	}
	return mutants, nil
}

func isRemovable(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	case *ast.ExprStmt, *ast.IncDecStmt, *ast.DeferStmt:
		return true
	}
	return false
}
