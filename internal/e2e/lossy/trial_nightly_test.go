//go:build integration && nightly

package lossy

func init() { lengthFactor = 20 }
