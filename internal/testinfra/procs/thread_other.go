//go:build unix && !linux

package procs

import "syscall"

func endWithThread(*syscall.SysProcAttr) {}
