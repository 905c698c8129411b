package envelope

import "fmt"

// Every stored value starts with a version and flags. Everything before the body is unencrypted, so
// that a process without the key can list and extend configs, and keep them as previous versions.
//
// Rules for later releases: use a new flag for another kind of body, and a new version for another
// layout. Readers reject a value with a flag that they do not know. Version, flags and digest keep
// their positions, so that every writer can keep a previous version that it cannot read.
const (
	formatVersion = 1
	lastVersion   = 31 // versions are control characters, so plain text is never mistaken for a header

	versionAt   = 0
	flagsAt     = 1
	formatBytes = 2 // version and flags
)

// Flags. The highest bit must stay unused: tests of other releases use it as an unknown flag.
const (
	flagS2         = 1 << 0 // the body is an s2 block
	flagZstd       = 1 << 1 // the body is a zstd frame
	flagDictionary = 1 << 2 // the body names the dictionary that it was compressed with
	flagEncrypted  = 1 << 3 // the body is encrypted

	compressionFlags = flagS2 | flagZstd | flagDictionary
	knownFlags       = compressionFlags | flagEncrypted
)

// checkFormat checks version and flags, and that raw has at least minBytes. Errors wrap ErrCorrupt or
// ErrNewerFormat.
func checkFormat(raw []byte, minBytes int) error {
	if len(raw) == 0 || raw[versionAt] == 0 || raw[versionAt] > lastVersion {
		return fmt.Errorf("%w: it does not have a temporal-redis header", ErrCorrupt)
	}
	if len(raw) < minBytes {
		return fmt.Errorf("%w: it is truncated", ErrCorrupt)
	}
	version := raw[versionAt]
	unknownFlags := raw[flagsAt] &^ knownFlags
	if version > formatVersion || unknownFlags != 0 {
		return fmt.Errorf("%w (version %d, supported up to %d; unknown flags %#02x)", ErrNewerFormat, version, formatVersion, unknownFlags)
	}
	return nil
}
