package procs

import "syscall"

// endWithThread makes the kernel kill the child when the thread that started it ends.
func endWithThread(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
