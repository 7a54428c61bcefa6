package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/sr"
)

// manage takes a new subject from its first schema to its deletion with franz-go's client, and returns what each step saw.
func manage(url, subject string) map[string]any {
	client, ctx, seen := must(sr.NewClient(sr.URLs(url))), context.Background(), map[string]any{}
	code := func(_ any, err error) int {
		if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
			return refusal.ErrorCode
		}
		check(err)
		return 0
	}
	narrow := sr.Schema{Schema: `{"type": "enum", "name": "Size", "symbols": ["S"]}`}
	wide := sr.Schema{Schema: `{"type": "enum", "name": "Size", "symbols": ["S", "L"]}`}
	user := sr.Schema{
		Schema:     `{"type": "array", "items": "Size"}`,
		References: []sr.SchemaReference{{Name: "Size", Subject: subject, Version: 1}},
	}

	first := must(client.CreateSchema(ctx, subject, wide))
	seen["found again"] = must(client.LookupSchema(ctx, subject, must(client.SchemaByID(ctx, first.ID)))).ID == first.ID
	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, narrow))
	seen["compatible"], seen["explained"] = verdict.Is, len(verdict.Messages) > 0
	seen["incompatible"] = code(client.CreateSchema(ctx, subject, narrow))
	check(client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)[0].Err)
	seen["level"] = client.Compatibility(ctx, subject)[0].Level
	seen["second version"] = must(client.CreateSchema(ctx, subject, narrow)).Version

	check(client.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err)
	seen["read-only"] = code(client.DeleteSubject(ctx, subject, sr.SoftDelete))
	check(client.ResetMode(ctx, subject)[0].Err)

	must(client.CreateSchema(ctx, subject+"-user", user))
	seen["referrer"] = must(client.SchemaReferences(ctx, subject, 1))[0].Subject
	seen["referenced"] = code(client.DeleteSubject(ctx, subject, sr.SoftDelete))
	for _, name := range []string{subject + "-user", subject} {
		must(client.DeleteSubject(ctx, name, sr.SoftDelete))
		seen["deleted"] = must(client.DeleteSubject(ctx, name, sr.HardDelete))
	}
	seen["gone"] = code(client.SubjectVersions(ctx, subject))
	return seen
}
