module example.com/scenarios

go 1.27

require example.com/tollgate v0.0.0

replace example.com/tollgate => ../../../client/go
