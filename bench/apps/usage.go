package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage is what all servers together have used so far.
type usage struct {
	cpu                                    time.Duration
	residentBytes, readBytes, writtenBytes int64
}

// number returns the value behind `name` in a file of a process.
func (s *session) number(pid, file, name string) (value int64) {
	text, err := os.ReadFile("/proc/" + pid + "/" + file)
	s.need(err)
	_, rest, _ := strings.Cut(string(text), "\n"+name)
	_, err = fmt.Sscan(rest, &value)
	s.need(err)
	return value
}

func (s *session) usage() (all usage) {
	for _, one := range s.servers {
		pid, err := strconv.Atoi(one.pid)
		s.need(err)
		var clock unix.Timespec
		s.need(unix.ClockGettime(int32(^pid<<3|2), &clock)) // the clock of clock_getcpuclockid
		all.cpu += time.Duration(clock.Nano())
		all.residentBytes += s.number(one.pid, "status", "VmRSS:") << 10
		all.readBytes += s.number(one.pid, "io", "read_bytes:")
		all.writtenBytes += s.number(one.pid, "io", "write_bytes:")
	}
	return all
}
