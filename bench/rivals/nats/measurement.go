package main

import (
	"fmt"
	"log"
	"slices"
	"sync"
	"time"
)

// measurement counts the calls that end between two times.
type measurement struct {
	from, until time.Time
	lock        sync.Mutex
	latencies   []time.Duration
	errors      int
}

func newMeasurement(warmup, duration time.Duration) *measurement {
	from := time.Now().Add(warmup)
	return &measurement{from: from, until: from.Add(duration), latencies: make([]time.Duration, 0, 1<<22)}
}

func (m *measurement) isRunning() bool {
	return time.Now().Before(m.until)
}

func (m *measurement) record(start time.Time, err error) {
	now := time.Now()
	if now.Before(m.from) || now.After(m.until) {
		return
	}
	m.lock.Lock()
	defer m.lock.Unlock()
	if err == nil {
		m.latencies = append(m.latencies, now.Sub(start))
		return
	}
	if m.errors++; m.errors == 1 {
		log.Printf("the first error: %v", err)
	}
}

func (m *measurement) line(peer, mode string) string {
	count := len(m.latencies)
	if count == 0 {
		log.Fatalf("%s: no message was acknowledged during the measurement", mode)
	}
	slices.Sort(m.latencies)
	ms := func(percent int) float64 { return m.latencies[(count-1)*percent/100].Seconds() * 1000 }
	seconds := m.until.Sub(m.from).Seconds()
	rate := float64(count) / seconds
	return fmt.Sprintf(
		`{"peer":%q,"mode":%q,"msg_bytes":%d,"msgs_per_s":%.0f,"mb_per_s":%.2f,"p50_ms":%.3f,"p99_ms":%.3f,"max_ms":%.3f,"errors":%d,"seconds":%.3f}`,
		peer, mode, bodyBytes, rate, rate*float64(bodyBytes)/1e6, ms(50), ms(99), ms(100), m.errors, seconds)
}
