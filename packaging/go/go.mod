module ringbus

go 1.27
