// Has Porcupine check that the history on standard input is linearizable. Each line is one operation:
//
//	append|read PARTITION OFFSET VALUE CALL RETURN
//	commit|fetch GROUP OFFSET - CALL RETURN
//
// Times are nanoseconds. An operation with an unknown outcome returns at the largest time.
package main

import (
	"bufio"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Porcupine's memory grows with the square of a history, so each range of this many offsets is checked by itself.
const rangeOffsets = 500

type operation struct {
	verb, value string
	offset      int
}

// A partition is a list. An append returns its length, and a read one of its elements.
var partition = porcupine.Model{
	Init: func() any { return []string{} },
	Step: func(state, input, _ any) (bool, any) {
		records, it := state.([]string), input.(operation)
		at := it.offset % rangeOffsets
		if it.verb == "append" {
			return at == len(records), append(slices.Clip(records), it.value)
		}
		return at < len(records) && records[at] == it.value, records
	},
	Equal: func(one, other any) bool { return slices.Equal(one.([]string), other.([]string)) },
}

// A committed offset is a register.
var committedOffset = porcupine.Model{
	Init: func() any { return -1 },
	Step: func(state, input, _ any) (bool, any) {
		it := input.(operation)
		return it.verb == "commit" || it.offset == state, it.offset
	},
}

func main() {
	partitions, groups := map[string][]porcupine.Operation{}, map[string][]porcupine.Operation{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var it operation
		var name string
		var timed porcupine.Operation
		if _, err := fmt.Sscan(lines.Text(), &it.verb, &name, &it.offset, &it.value, &timed.Call, &timed.Return); err != nil {
			log.Fatalf("%q: %v", lines.Text(), err)
		}
		timed.Input = it
		if it.verb == "commit" || it.verb == "fetch" {
			groups[name] = append(groups[name], timed)
		} else {
			name = fmt.Sprintf("%s from offset %d", name, it.offset-it.offset%rangeOffsets)
			partitions[name] = append(partitions[name], timed)
		}
	}
	arePartitionsValid := check("partitions", partition, partitions)
	if !check("committed offsets", committedOffset, groups) || !arePartitionsValid {
		os.Exit(1)
	}
}

func check(what string, model porcupine.Model, histories map[string][]porcupine.Operation) bool {
	operations, isValid := 0, len(histories) > 0
	for _, name := range slices.Sorted(maps.Keys(histories)) {
		operations += len(histories[name])
		if result := porcupine.CheckOperationsTimeout(model, histories[name], time.Minute); result != porcupine.Ok {
			fmt.Printf("Porcupine: %s: %s\n", name, result)
			isValid = false
		}
	}
	fmt.Printf("Porcupine: %d operations on %s, linearizable: %t\n", operations, what, isValid)
	return isValid
}
