// Package redistest runs real redis-servers for tests, benchmarks and the demo: single ones (Start), a Cluster
// (StartCluster), and a primary with replicas and sentinels (StartSentinel). They listen on free ports of 127.0.0.1
// and stop with the test or the program.
//
// Tests that neither stop nor configure their server use the server of the whole test run (Shared, SharedCluster),
// under a namespace of their own.
//
// redistest/mini has embedded servers for unit tests, redistest/faultproxy simulates a bad network.
package redistest
