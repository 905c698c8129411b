// Package compozy builds and runs Compozy's own Go engine, with and without this module's plugin.
//
// Build checks out a commit of Compozy's public history, and applies the edits in edits/. The
// benchmarks use the last commit with configs in Badger:
//
//   - measured: agents and tools return a fixed output, and nothing contacts an outside host;
//   - payloads: the plugin with ExternalPayloads;
//   - decode and plugin: configs by reference.
//
// The tests with the build tag compozy use the newest commit, with a mock provider:
//
//   - newest: the patch of docs/compozy.md.
//
// The edits are ed scripts and files of our own: no line of Compozy's code is in this repository.
// record.sh writes them from a changed tree.
//
// Not for running Compozy: there is no model behind its agents.
package compozy
