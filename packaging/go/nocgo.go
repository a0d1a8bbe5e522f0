//go:build !cgo

package ringbus

// Go has no #error. The compiler quotes this text, in place of a list of undefined names.
const _ int = "ringbus needs cgo: set CGO_ENABLED=1 and install a C compiler"
