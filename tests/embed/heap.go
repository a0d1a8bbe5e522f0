package embedding

// #include <malloc.h>
import "C"

// cHeapBytes is what malloc has given out. A test's file cannot use cgo.
func cHeapBytes() int {
	info := C.mallinfo2()
	return int(info.uordblks + info.hblkhd)
}
