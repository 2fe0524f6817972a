// Asks `meridian-chaos check` for its opinion on linearizability.

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
)

// promise names the finding of chaos/src/check/linearizability.rs.
const promise = "publishes and linearizable reads have one order"

// askChaos judges the history in dir, and rewrites the reports there. It reads the finding and not the exit code, because
// a stale read breaks other promises too.
func askChaos(chaos, dir string) error {
	var stderr bytes.Buffer
	command := exec.Command(chaos, "check", dir, "--output", "json")
	command.Stderr = &stderr
	output, exit := command.Output()
	var report struct {
		Findings []struct {
			Promise  string
			Status   string
			Examples []string
		}
	}
	if err := json.Unmarshal(output, &report); err != nil {
		return fmt.Errorf("%s gave no report: %w\n%s", chaos, cmp.Or(exit, err), stderr.String())
	}
	for _, finding := range report.Findings {
		if finding.Promise != promise {
			continue
		}
		switch finding.Status {
		case "kept":
			return nil
		case "broken":
			return violation(strings.Join(finding.Examples, "\n"))
		default:
			return fmt.Errorf("meridian-chaos says that %q is %s", promise, finding.Status)
		}
	}
	return fmt.Errorf("meridian-chaos has no promise %q: correct its name in chaos.go", promise)
}
