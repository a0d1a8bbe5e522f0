package ringbus

// #include <ringbus/ringbus.h>
import "C"

import (
	"context"
	"log/slog"
	"os"
	"runtime/cgo"
	"time"
)

// LevelTrace is the level of the protocol trace.
const LevelTrace = slog.LevelDebug - 4

var levels = [...]slog.Level{
	C.RB_LINE_FTL: slog.LevelError, C.RB_LINE_ERR: slog.LevelError, C.RB_LINE_WRN: slog.LevelWarn,
	C.RB_LINE_INF: slog.LevelInfo, C.RB_LINE_DBG: slog.LevelDebug, C.RB_LINE_TRC: LevelTrace,
}

func debugSwitch() bool {
	var memory cMemory
	defer memory.free()
	return bool(C.rb_log_opts(memory.text("", os.Getenv("UNIBUS_NATS_DEBUG")), nil).debug)
}

//export ringbusLog
func ringbusLog(handle C.uintptr_t, level C.int, line *C.char) {
	s := cgo.Handle(handle).Value().(*Server)
	handler, ctx := s.config.Load().Logger.Handler(), context.Background()
	// The debug switch bypasses the handler's level, which an operator cannot change from outside.
	if s.debug || handler.Enabled(ctx, levels[level]) {
		_ = handler.Handle(ctx, slog.NewRecord(time.Now(), levels[level], C.GoString(line), 0))
	}
}
