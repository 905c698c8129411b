// Package compozy builds and runs Compozy's own Go engine for the benchmarks: as its team ships it,
// with configs in Badger, and with this module's plugin, as docs/compozy.md shows it.
//
// All builds come from one commit of Compozy's public history. Build applies the edits in edits/:
//
//   - measured: agents and tools return a fixed output, and nothing contacts an outside host;
//   - payloads: the first step of docs/compozy.md;
//   - decode and plugin: its second step.
//
// They are ed scripts and files of our own: no line of Compozy's code is in this repository.
// record.sh writes them from a changed tree.
//
// Not for running Compozy: there is no model behind its agents.
package compozy
