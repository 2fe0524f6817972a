package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The first read is concurrent with the publish, so only the second one can be made stale.
var plantable = []string{b, read(2, "b", 20, 25), read(2, "b", 30, 40), end}

func TestRunPassesAndLeavesTheReportsAlone(t *testing.T) {
	reportDir := record(t, plantable...)
	var shown []string
	ours := func(dir string) error {
		text, err := os.ReadFile(filepath.Join(dir, historyFile))
		shown = append(shown, string(text))
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "report.json"), nil, 0o600), askPorcupine(dir))
	}
	var out strings.Builder
	if err := run(&out, ours, reportDir); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "orders 4 operations") {
		t.Error(out.String())
	}
	stale := `{"read":{"client":2,"demand":"linearizable","ended_us":40,"environment":7,` +
		`"outcome":{"good":{"digest":"a","node":18446744073709551615,"version":1}},"sent_us":30}}`
	if shown[1] != strings.Replace(shown[0], plantable[2], stale, 1) {
		t.Errorf("the copy is\n%s", shown[1])
	}
	entries, _ := os.ReadDir(reportDir)
	text, _ := os.ReadFile(filepath.Join(reportDir, historyFile))
	if len(entries) != 1 || string(text) != shown[0] {
		t.Errorf("the report directory has %v, and the history\n%s", entries, text)
	}
}

func TestCheckerWithOneAnswerForAllFails(t *testing.T) {
	for reason, answer := range map[string]error{
		"accepts the copy":            nil,
		"does not accept the history": violation("broken"),
	} {
		err := run(io.Discard, func(string) error { return answer }, record(t, plantable...))
		if !isViolation(err) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: %v", reason, err)
		}
	}
}

func TestMissingEvidenceIsInconclusive(t *testing.T) {
	for reason, dir := range map[string]string{
		"no such file":         t.TempDir(),
		"has no end":           record(t, b),
		"line 4 of":            record(t, b, `{"read":{"cli`),
		"lacks 3 events":       record(t, b, `{"end":{"dropped":3}}`),
		"lacks the releases":   record(t, unknownB, end),
		"does not know":        record(t, publish("b", nil, 10, 20, `{"postponed":{}}`), end),
		"no linearizable read": record(t, b, plainRead(2, "b", 30, 40), end),
	} {
		err := run(io.Discard, askPorcupine, dir)
		if err == nil || isViolation(err) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: %v", reason, err)
		}
	}
}

func TestOnlyThePromiseOfLinearizabilityCountsAsRefusal(t *testing.T) {
	report := func(promise, status string) string {
		return fmt.Sprintf(`{"findings":[{"promise":"other","status":"broken"},{"promise":%q,"status":%q}]}`, promise, status)
	}
	for _, c := range []struct {
		output     string
		isAccepted bool
		isRefused  bool
	}{
		{output: report(promise, "broken"), isRefused: true},
		{output: report(promise, "kept"), isAccepted: true},
		{output: report(promise, "undecided")},
		{output: report(promise, "not-tested")},
		{output: report("renamed", "broken")},
		{output: ""},
	} {
		dir := t.TempDir()
		chaos := filepath.Join(dir, "meridian-chaos")
		if err := os.WriteFile(chaos, []byte("#!/bin/sh\necho '"+c.output+"'\nexit 1\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := askChaos(chaos, dir); (err == nil) != c.isAccepted || isViolation(err) != c.isRefused {
			t.Errorf("%s: %v", c.output, err)
		}
	}
}
