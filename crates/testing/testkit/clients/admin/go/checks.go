// Assertions, and the list of methods that were called. A failed assertion panics, which ends its scenario.

package main

import (
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"
)

// A change that does not show within this time is an error.
const patience = 20 * time.Second

var called = map[string]bool{}

// use notes that a scenario tests this method. Other calls only prepare or observe.
func use[F any](method F) F {
	called[nameOf(method)] = true
	return method
}

func nameOf(function any) string {
	name := runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name()
	return strings.TrimSuffix(name[strings.LastIndex(name, ".")+1:], "-fm")
}

// attempt turns a panic into an error that names the lines of this program that led to it.
func attempt(action func()) (failure error) {
	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		failure = fmt.Errorf("%v", cause)
		for depth := 1; ; depth++ {
			counter, file, line, found := runtime.Caller(depth)
			if !found {
				return
			}
			if strings.HasPrefix(runtime.FuncForPC(counter).Name(), "main.") && path.Base(file) != "checks.go" {
				failure = fmt.Errorf("%w, at %s:%d", failure, path.Base(file), line)
			}
		}
	}()
	action()
	return nil
}

func succeeds(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	succeeds(err)
	return value
}

func refused(err, expected error) {
	if !errors.Is(err, expected) {
		panic(fmt.Sprintf("expected the error %q, found %v", expected, err))
	}
}

func equal[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("expected %+v, found %+v", expected, found))
	}
}

func only[T any](list []T) T {
	if len(list) != 1 {
		panic(fmt.Sprintf("expected one element, found %+v", list))
	}
	return list[0]
}

// soon repeats reads until their assertions hold, because nodes learn of a change one after the other. Changes are never repeated.
func soon(reads func()) {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if attempt(reads) == nil {
			return
		}
	}
	reads()
}

func isOneOf(err error, codes ...error) bool {
	return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(err, code) })
}
