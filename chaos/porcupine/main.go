// Command porcupine gives a second opinion on the linearizability of a chaos run. It then plants a stale read in a copy of
// the history, which both Porcupine and meridian-chaos must refuse. It writes nothing to the report directory.
//
// Exit codes: 0 pass; 1 a violation, or a checker that accepts the stale read; 2 inconclusive; 64 wrong command.
package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// searchTimeout bounds the search in one environment, and with it the memory.
const searchTimeout = time.Minute

// A checker judges the history in a directory. It returns nil if the history is linearizable.
type checker func(dir string) error

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: chaos/porcupine/run.sh PATH_TO_MERIDIAN_CHAOS REPORT_DIR")
		os.Exit(64)
	}
	ours := func(dir string) error { return askChaos(os.Args[1], dir) }
	err := run(os.Stdout, ours, os.Args[2])
	switch {
	case err == nil:
		fmt.Println("OK: both checkers accept the history, and refuse the stale read")
	case isViolation(err):
		fmt.Fprintln(os.Stderr, "FAILED porcupine:", err)
		os.Exit(1)
	default:
		fmt.Fprintln(os.Stderr, "INCONCLUSIVE porcupine:", err)
		os.Exit(2)
	}
}

func run(out io.Writer, ours checker, reportDir string) error {
	path, err := filepath.Abs(filepath.Join(reportDir, historyFile))
	if err != nil {
		return err
	}
	recorded, err := readHistory(path)
	if err != nil {
		return err
	}
	if err := recorded.judge(searchTimeout); err != nil {
		return err
	}
	plant, err := recorded.choosePlant()
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Porcupine orders %d operations in %d environments: ", count[step](recorded), len(recorded))
	fmt.Fprintf(out, "%d applied publishes, %d version conflicts, %d linearizable reads, %d first sightings of a release\n",
		count[appliedPublish](recorded), count[refusedPublish](recorded), count[linearizableRead](recorded), count[sighting](recorded))

	dir, err := os.MkdirTemp("", "porcupine")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// A refusal of the stale read proves nothing if the checker refuses the recorded history too.
	if err := checkLinked(ours, path, filepath.Join(dir, "recorded")); err != nil {
		return fmt.Errorf("meridian-chaos does not accept the history that Porcupine accepts: %w", err)
	}
	if err := plant.write(path, filepath.Join(dir, historyFile)); err != nil {
		return err
	}
	fmt.Fprintf(out, "In a copy, the read in line %d answers the stale %s\n", plant.line, plant.stale)
	if err := requireRefusal(out, "Porcupine", askPorcupine(dir)); err != nil {
		return err
	}
	return requireRefusal(out, "meridian-chaos", ours(dir))
}

// checkLinked shows a history to the checker in a new directory, because meridian-chaos rewrites the reports beside it.
func checkLinked(check checker, path, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := os.Symlink(path, filepath.Join(dir, historyFile)); err != nil {
		return err
	}
	return check(dir)
}

func askPorcupine(dir string) error {
	planted, err := readHistory(filepath.Join(dir, historyFile))
	if err != nil {
		return err
	}
	return planted.judge(searchTimeout)
}

func requireRefusal(out io.Writer, name string, opinion error) error {
	switch {
	case opinion == nil:
		return violation(name + " accepts the copy with the stale read")
	case isViolation(opinion):
		fmt.Fprintf(out, "%s refuses the copy: %s\n", name, opinion)
		return nil
	default:
		return fmt.Errorf("%s cannot judge the copy: %w", name, opinion)
	}
}
