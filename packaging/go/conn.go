package ringbus

// #include <ringbus/ringbus.h>
import "C"

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"
)

const (
	chunkBytes = 32 << 10
	// lastWords is how long a client that still writes has to read why the server has ended its connection.
	lastWords = time.Second
)

// InProcessConn returns a connection without a socket. With this method a Server suits nats.InProcessServer.
func (s *Server) InProcessConn() (net.Conn, error) {
	var connection *C.struct_rb_connection
	var result C.enum_rb_io
	switch running := s.use(func(server *C.struct_rb_server) { result = C.rb_server_connect(server, &connection) }); {
	case !running:
		return nil, ErrShutdown
	case result == C.RB_IO_FULL:
		return nil, errors.New("ringbus: too many connections inside the process")
	case result == C.RB_IO_NO_MEMORY:
		return nil, errors.New("ringbus: out of memory")
	case result != C.RB_IO_OK:
		return nil, errors.New("ringbus: the server takes no new clients")
	}
	ready, err := readiness(connection)
	if err != nil {
		C.rb_connection_close(connection)
		return nil, fmt.Errorf("ringbus: no descriptor for a connection: %w", err)
	}
	theirs, ours := net.Pipe() // it has the deadlines of a net.Conn
	go carry(connection, ready, ours)
	return theirs, nil
}

// readiness returns a file on which Go's poller waits for the server's output, so that an idle connection needs no thread.
func readiness(connection *C.struct_rb_connection) (*os.File, error) {
	own := C.rb_connection_fd(connection)
	if own < 0 {
		return nil, syscall.EMFILE
	}
	fd, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(own), syscall.F_DUPFD_CLOEXEC, 0)
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "ringbus"), nil
}

// carry copies both ways until a side ends, and then frees the connection.
func carry(connection *C.struct_rb_connection, ready *os.File, pipe net.Conn) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer pipe.Close()
		toClient(connection, ready, pipe)
	}()
	toServer(connection, pipe)
	C.rb_connection_shutdown(connection)
	ready.Close()
	<-done
	C.rb_connection_close(connection)
}

func toServer(connection *C.struct_rb_connection, pipe net.Conn) {
	chunk := make([]byte, chunkBytes)
	for {
		count, err := pipe.Read(chunk)
		if err != nil {
			return
		}
		if C.rb_connection_write(connection, unsafe.Pointer(&chunk[0]), C.size_t(count), -1, nil) != C.RB_IO_OK {
			_ = pipe.SetWriteDeadline(time.Now().Add(lastWords))
			_, _ = io.Copy(io.Discard, pipe)
			return
		}
	}
}

func toClient(connection *C.struct_rb_connection, ready *os.File, pipe net.Conn) {
	poller, err := ready.SyscallConn()
	chunk := make([]byte, chunkBytes)
	var count C.size_t
	var result C.enum_rb_io
	read := func(uintptr) bool {
		result = C.rb_connection_read(connection, unsafe.Pointer(&chunk[0]), chunkBytes, 0, &count)
		return result != C.RB_IO_TIMEOUT
	}
	for err == nil && poller.Read(read) == nil && result == C.RB_IO_OK && count > 0 {
		_, err = pipe.Write(chunk[:count])
	}
}
