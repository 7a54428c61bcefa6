module samples

go 1.27.0

require (
	google.golang.org/grpc v1.86.0
	google.golang.org/protobuf v1.36.12
	thalweg v0.0.0
)

replace thalweg => ./thalweg
