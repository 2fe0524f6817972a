package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	end      = `{"end":{"at_us":1000,"dropped":0}}`
	conflict = `{"refused":{"reason":"version-conflict"}}`
	failed   = `{"failed":{"reason":"unavailable"}}`
	unknown  = `{"unknown":{"reason":"deadline"}}`
)

func acknowledged(version int, digest string) string {
	return fmt.Sprintf(`{"acknowledged":{"version":%d,"digest":%q}}`, version, digest)
}

// publish takes nil for expectVersion if there is no condition.
func publish(digest string, expectVersion any, sentUs, endedUs int, outcome string) string {
	if expectVersion == nil {
		expectVersion = "null"
	}
	return fmt.Sprintf(`{"publish":{"client":1,"environment":7,"expect_version":%v,"digest":%q,"sent_us":%d,"ended_us":%d,"outcome":%s}}`,
		expectVersion, digest, sentUs, endedUs, outcome)
}

func read(version int, digest string, sentUs, endedUs int) string {
	return fmt.Sprintf(`{"read":{"client":2,"environment":7,"demand":"linearizable","sent_us":%d,"ended_us":%d,`+
		`"outcome":{"good":{"version":%d,"digest":%q,"node":18446744073709551615}}}}`, sentUs, endedUs, version, digest)
}

func plainRead(version int, digest string, sentUs, endedUs int) string {
	return strings.Replace(read(version, digest, sentUs, endedUs), `"linearizable"`, `{"max_staleness_ms":5000}`, 1)
}

func delivery(version int, digest string, atUs int) string {
	return fmt.Sprintf(`{"delivery":{"client":3,"environment":7,"version":%d,"digest":%q,"at_us":%d}}`, version, digest, atUs)
}

func held(digests ...string) string {
	var releases []string
	for index, digest := range digests {
		releases = append(releases, fmt.Sprintf(`{"version":%d,"digest":%q}`, index+1, digest))
	}
	return fmt.Sprintf(`{"held":{"node":"n1","environment":7,"releases":[%s]}}`, strings.Join(releases, ","))
}

// record writes a report directory whose history begins with the publish of "a" as version 1.
func record(t *testing.T, lines ...string) string {
	t.Helper()
	start := []string{`{"run":{"scenario":"test"}}`, publish("a", 0, 0, 1, acknowledged(1, "a"))}
	text := strings.Join(slices.Concat(start, lines), "\n") + "\n"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, historyFile), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

var (
	b        = publish("b", nil, 10, 20, acknowledged(2, "b"))
	unknownB = publish("b", nil, 10, 20, unknown)
)

func TestLinearizableHistoryIsAccepted(t *testing.T) {
	for name, lines := range map[string][]string{
		"reads during a publish":       {b, read(1, "a", 11, 12), read(2, "b", 13, 14)},
		"equal times are concurrent":   {b, read(1, "a", 20, 30)},
		"stale plain read":             {b, plainRead(1, "a", 30, 40)},
		"publishes overtake":           {publish("c", nil, 5, 30, acknowledged(3, "c")), b},
		"one of two conditions wins":   {publish("b", 1, 10, 20, acknowledged(2, "b")), publish("c", 1, 5, 15, conflict)},
		"failed publish":               {publish("b", nil, 10, 20, failed), read(1, "a", 30, 40)},
		"unknown publish never lands":  {unknownB, publish("c", nil, 30, 40, acknowledged(2, "c")), held("a", "c")},
		"unknown publish lands late":   {unknownB, read(1, "a", 30, 40), read(2, "b", 50, 60), held("a", "b")},
		"unknown publish fills a gap":  {unknownB, publish("c", nil, 30, 40, acknowledged(3, "c")), held("a", "b", "c")},
		"environments are independent": {b, strings.Replace(publish("c", 0, 30, 40, acknowledged(1, "c")), `:7`, `:8`, 1)},
	} {
		if err := askPorcupine(record(t, append(lines, end)...)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The last line of each case is the one that no order explains.
func TestViolationIsRefusedAndNamed(t *testing.T) {
	for name, lines := range map[string][]string{
		"stale read":                    {b, read(2, "b", 22, 25), read(1, "a", 21, 30)},
		"reads go back":                 {b, read(2, "b", 11, 12), read(1, "a", 13, 14)},
		"read behind a plain read":      {b, plainRead(2, "b", 15, 16), plainRead(2, "b", 11, 12), read(1, "a", 13, 14)},
		"read behind a watch":           {unknownB, held("a", "b"), delivery(2, "b", 30), read(1, "a", 40, 50)},
		"read of the future":            {b, read(2, "b", 5, 6)},
		"delivery of the future":        {b, delivery(2, "b", 5)},
		"read of another document":      {b, read(2, "c", 30, 40)},
		"read of a failed publish":      {publish("b", nil, 10, 20, failed), read(2, "b", 30, 40)},
		"read of a refused publish":     {publish("b", 0, 10, 20, conflict), read(2, "b", 30, 40)},
		"read of a lost publish":        {unknownB, held("a"), read(2, "b", 30, 40)},
		"version is skipped":            {publish("b", nil, 10, 20, acknowledged(3, "b"))},
		"version is reused":             {b, publish("c", nil, 30, 40, acknowledged(2, "c"))},
		"other document acknowledged":   {publish("b", nil, 10, 20, acknowledged(2, "c"))},
		"condition is ignored":          {b, publish("c", 1, 30, 40, acknowledged(3, "c"))},
		"unknown ignores its condition": {held("a", "b"), publish("b", 0, 10, 20, unknown)},
		"conflict on a true condition":  {publish("b", 1, 10, 20, conflict)},
		"conflict without a condition":  {publish("b", nil, 10, 20, conflict)},
	} {
		err := askPorcupine(record(t, append(lines, end)...))
		before, stuck, _ := strings.Cut(fmt.Sprint(err), "no order explains")
		line := fmt.Sprintf("[line %d,", 2+len(lines))
		if !isViolation(err) || !strings.Contains(before, "env-000007") || !strings.Contains(stuck, line) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSearchPastItsTimeoutIsInconclusive(t *testing.T) {
	// Porcupine tries each subset of the concurrent reads before it can refuse the last one.
	lines := append(slices.Repeat([]string{read(1, "a", 10, 20)}, 64), read(2, "b", 30, 40), end)
	recorded, err := readHistory(filepath.Join(record(t, lines...), historyFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := recorded.judge(time.Millisecond); err == nil || isViolation(err) {
		t.Error(err)
	}
}
