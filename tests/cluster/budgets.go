// Reads cases from standard input, and prints for each how many nodes Karpenter's own library lets drift at a time.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	clock "k8s.io/utils/clock/testing"
	v1 "sigs.k8s.io/karpenter/pkg/apis/v1"
)

func main() {
	var cases []struct {
		Budgets []v1.Budget
		Nodes   int
		At      time.Time
	}
	if err := json.NewDecoder(os.Stdin).Decode(&cases); err != nil {
		log.Fatal(err)
	}
	for _, one := range cases {
		pool := v1.NodePool{Spec: v1.NodePoolSpec{Disruption: v1.Disruption{Budgets: one.Budgets}}}
		fmt.Println(pool.MustGetAllowedDisruptions(clock.NewFakeClock(one.At), one.Nodes, v1.DisruptionReasonDrifted))
	}
}
