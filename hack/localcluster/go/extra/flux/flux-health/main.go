// Command flux-health evaluates the healthCheckExprs of a Flux Kustomization with Flux's own CEL package.
//
// It reads {"healthCheckExprs": [...], "object": {...}} from its standard input, and prints the object's status:
// Current, InProgress, Failed, or Unknown if an expression cannot be evaluated.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/fluxcd/pkg/apis/kustomize"
	"github.com/fluxcd/pkg/runtime/cel"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func main() {
	var input struct {
		HealthCheckExprs []kustomize.CustomHealthCheck
		Object           unstructured.Unstructured
	}
	if err := json.NewDecoder(os.Stdin).Decode(&input); err != nil {
		log.Fatal(err)
	}
	newReader, err := cel.NewStatusReader(input.HealthCheckExprs)
	if err != nil {
		log.Fatal(err)
	}
	// The reader needs a REST mapper and a cluster only to fetch an object.
	result, err := newReader(nil).ReadStatusForObject(context.Background(), nil, &input.Object)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Status)
	if result.Error != nil {
		log.Print(result.Error)
	}
}
