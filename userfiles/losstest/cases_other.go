//go:build !linux

package losstest

var systemCases []lossCase
