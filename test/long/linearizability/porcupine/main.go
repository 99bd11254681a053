// Checks the history of each key for linearizability, and prints the verdicts as JSON.
//
// The argument is a directory with the file history.jsonl. For each key that fails, the program
// adds Porcupine's visualization to that directory.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// A call is a RecordedCall of history.ts.
type call struct {
	Client                                   int
	Key, Operation, Argument, Outcome, Reply string
	StartUs, EndUs                           int64
}

type verdict struct {
	Key    string                `json:"key"`
	Result porcupine.CheckResult `json:"result"`
	// The end of the first call that the longest linearization does not include.
	StuckAtUs int64 `json:"stuckAtUs"`
}

// apply runs a call as a single server would. The state of a missing key is empty, and that of a
// list has a comma after each element.
func apply(state string, c call) (next, reply string) {
	switch c.Operation {
	case "get":
		return state, state
	case "set":
		return c.Argument, ""
	case "swap":
		return c.Argument, state
	case "set-if-absent":
		if state == "" {
			return c.Argument, "true"
		}
		return state, "false"
	case "delete":
		return "", strconv.FormatBool(state != "")
	case "increment":
		number, err := strconv.Atoi("0" + state)
		must(err)
		next = strconv.Itoa(number + 1)
		return next, next
	case "push":
		next = state + c.Argument + ","
		return next, strconv.Itoa(strings.Count(next, ","))
	case "pop":
		reply, next, _ = strings.Cut(state, ",")
		return next, reply
	}
	panic("unknown operation " + c.Operation)
}

var model = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		c := input.(call)
		next, reply := apply(state.(string), c)
		return c.Outcome == "unknown" || c.Reply == reply, next
	},
	DescribeOperation: func(input, _ any) string {
		c := input.(call)
		return fmt.Sprintf("%s(%s): %s %s", c.Operation, c.Argument, c.Outcome, c.Reply)
	},
}

func readHistories(path string) map[string][]porcupine.Operation {
	file, err := os.Open(path)
	must(err)
	defer file.Close()
	histories := map[string][]porcupine.Operation{}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var c call
		must(decoder.Decode(&c))
		if c.Outcome == "failed" {
			continue
		}
		// A call that never returns can take effect after all others, which is the same as never.
		if c.Outcome == "unknown" {
			c.EndUs = math.MaxInt64 / 2
		}
		operation := porcupine.Operation{ClientId: c.Client, Input: c, Call: c.StartUs, Return: c.EndUs}
		histories[c.Key] = append(histories[c.Key], operation)
	}
	return histories
}

func stuckAtUs(history []porcupine.Operation, info porcupine.LinearizationInfo) int64 {
	var longest []int
	for _, each := range info.PartialLinearizations()[0] {
		if len(each) > len(longest) {
			longest = each
		}
	}
	included := make([]bool, len(history))
	for _, index := range longest {
		included[index] = true
	}
	first := int64(math.MaxInt64)
	for index, operation := range history {
		if !included[index] && operation.Return < first {
			first = operation.Return
		}
	}
	return first
}

func main() {
	directory := os.Args[1]
	verdicts := []verdict{}
	for key, history := range readHistories(filepath.Join(directory, "history.jsonl")) {
		result, info := porcupine.CheckOperationsVerbose(model, history, time.Minute)
		each := verdict{Key: key, Result: result}
		if result != porcupine.Ok {
			each.StuckAtUs = stuckAtUs(history, info)
			must(porcupine.VisualizePath(model, info, filepath.Join(directory, key+".html")))
		}
		verdicts = append(verdicts, each)
	}
	must(json.NewEncoder(os.Stdout).Encode(verdicts))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
