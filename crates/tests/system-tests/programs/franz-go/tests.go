// Package tests names the package whose tests are run: see go.mod.
package tests

import _ "github.com/twmb/franz-go/pkg/kgo"
