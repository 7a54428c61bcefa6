module samples

go 1.26.0

require (
	google.golang.org/grpc v1.83.2
	google.golang.org/protobuf v1.36.12
	thalweg v0.0.0
)

replace thalweg => ./thalweg
