package ringbus

// #include <stdint.h>
// #include <stdlib.h>
import "C"

import (
	"fmt"
	"strings"
	"unsafe"
)

// cMemory holds the values that one call lends to the library, and the first error among them.
type cMemory struct {
	blocks [][]byte
	err    error
}

func (memory *cMemory) fail(err error) {
	if memory.err == nil {
		memory.err = err
	}
}

// take returns zeroed memory of C.
func (memory *cMemory) take(size int) unsafe.Pointer {
	pointer := C.malloc(C.size_t(size))
	block := unsafe.Slice((*byte)(pointer), size)
	clear(block)
	memory.blocks = append(memory.blocks, block)
	return pointer
}

// free wipes the memory first, since keys and passwords lie in it.
func (memory *cMemory) free() {
	for _, block := range memory.blocks {
		clear(block)
		C.free(unsafe.Pointer(&block[0]))
	}
}

// text returns nil for an empty value. field names the value in an error.
func (memory *cMemory) text(field, value string) *C.char {
	if value == "" {
		return nil
	}
	if strings.ContainsRune(value, 0) { // the library would see a shorter text
		memory.fail(fmt.Errorf("%s contains a NUL byte", field))
	}
	pointer := memory.take(len(value) + 1)
	copy(unsafe.Slice((*byte)(pointer), len(value)), value)
	return (*C.char)(pointer)
}

// texts keeps a nil list apart from an empty one.
func (memory *cMemory) texts(field string, values []string) (**C.char, C.uint32_t) {
	if values == nil {
		return nil, 0
	}
	list := unsafe.Slice((**C.char)(memory.take((len(values)+1)*int(unsafe.Sizeof(uintptr(0))))), len(values)+1)
	for i, value := range values {
		list[i] = memory.text(field, value)
	}
	return &list[0], C.uint32_t(len(values))
}

func (memory *cMemory) number(field string, value, least, most int) int {
	if value < least || value > most {
		memory.fail(fmt.Errorf("%s is %d, and must be from %d to %d", field, value, least, most))
	}
	return value
}
