// Protobuf without generated code, which would allocate each record on the cores that the servers need.

package main

import "google.golang.org/protobuf/encoding/protowire"

type message []byte

func (m message) with(number protowire.Number, content []byte) message {
	m = protowire.AppendTag(m, number, protowire.BytesType)
	return protowire.AppendBytes(m, content)
}

func (m message) withInt(number protowire.Number, integer int64) message {
	m = protowire.AppendTag(m, number, protowire.VarintType)
	return protowire.AppendVarint(m, uint64(integer))
}

// fields yields each field's number and bytes. Call integer on those of a varint.
func (m message) fields(yield func(protowire.Number, message) bool) {
	for len(m) > 0 {
		number, kind, start := protowire.ConsumeTag(m)
		expect(start > 0, "a response has a malformed tag")
		var content []byte
		var size int
		if kind == protowire.BytesType {
			content, size = protowire.ConsumeBytes(m[start:])
		} else {
			content, size = m[start:], protowire.ConsumeFieldValue(number, kind, m[start:])
		}
		expect(size > 0, "a response has a malformed field")
		if !yield(number, content) {
			return
		}
		m = m[start+size:]
	}
}

// field is nil if the message lacks it.
func (m message) field(wanted protowire.Number) message {
	for number, content := range m.fields {
		if number == wanted {
			return content
		}
	}
	return nil
}

// integer is 0 for a missing field.
func (m message) integer() int64 {
	integer, _ := protowire.ConsumeVarint(m)
	return int64(integer)
}

// codec lets gRPC send and receive a message as it is.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(request any) ([]byte, error) { return request.(message), nil }

func (codec) Unmarshal(received []byte, response any) error {
	*response.(*message) = received
	return nil
}
