package embedding

import (
	"os"
	"strconv"
	"syscall"
	"testing"

	"ringbus"
)

// Between its fork and its exec, a child of os/exec has a copy of each descriptor.
func TestRestartWhileDescriptorsAreCopied(t *testing.T) {
	for _, transport := range []string{"uring", "epoll"} {
		t.Run(transport, func(t *testing.T) {
			config := ringbus.Config{StoreDir: t.TempDir(), Port: holdPort(t), MonitorPort: holdPort(t), ConfigText: "transport: " + transport}
			server := start(t, config)
			for _, entry := range must(os.ReadDir("/proc/self/fd")) {
				if copied, err := syscall.Dup(must(strconv.Atoi(entry.Name()))); err == nil {
					defer syscall.Close(copied)
				}
			}
			server.Shutdown()
			connect(t, start(t, config))
		})
	}
}
