// Forwards ports of 127.0.0.1 to the same ports of 127.0.0.2, and adds a round-trip time. Each argument is like 7461=1ms.
package main

import (
	"bytes"
	"log"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

func main() {
	for _, argument := range os.Args[1:] {
		port, roundTrip, _ := strings.Cut(argument, "=")
		go serve(must(net.Listen("tcp", "127.0.0.1:"+port)), "127.0.0.2:"+port, must(time.ParseDuration(roundTrip))/2)
	}
	log.Print("listening")
	select {}
}

func serve(listener net.Listener, target string, delay time.Duration) {
	for {
		near := must(listener.Accept())
		far, err := net.Dial("tcp", target)
		if err != nil {
			near.Close()
			continue
		}
		go forward(near, far, delay)
		go forward(far, near, delay)
	}
}

// forward keeps reading while earlier bytes wait, so the delay does not limit the throughput.
func forward(from, to net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 1<<16)
		for size, err := from.Read(buffer); err == nil; size, err = from.Read(buffer) {
			chunks <- chunk{bytes.Clone(buffer[:size]), time.Now().Add(delay)}
		}
	}()
	for next := range chunks {
		// time.Sleep rounds up to a whole millisecond.
		for left := time.Until(next.due); left > 0; left = time.Until(next.due) {
			syscall.Nanosleep(&syscall.Timespec{Nsec: int64(left)}, nil)
		}
		to.Write(next.data)
	}
	to.Close()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
