module ringbus

go 1.21
