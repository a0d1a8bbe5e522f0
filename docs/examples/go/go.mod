module ringbus-example

go 1.19
