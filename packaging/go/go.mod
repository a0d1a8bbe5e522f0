module ringbus

// Go refuses to build a program whose go.mod has a lower number than this one, and programs written for ringbus 0.4.0 may have 1.21.
go 1.21
