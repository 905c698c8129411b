package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// checkTables checks that Badger's manifest lists all tables, and that none is truncated. Badger
// would remove tables that are not listed, even from a store opened for reading only, and would
// crash on a truncated one.
func checkTables(dir string) error {
	manifest, err := readManifest(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("list the tables: %w", err)
	}
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".sst" {
			continue
		}
		if err := checkTable(filepath.Join(dir, file.Name()), manifest); err != nil {
			return err
		}
	}
	return nil
}

func readManifest(path string) (*badger.Manifest, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the manifest: %w", err)
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}

	const externalMagic = 0 // Badger's default, which Compozy keeps
	manifest, validBytes, err := badger.ReplayManifestFile(file, externalMagic, badger.DefaultOptions(""))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", truncatedError(path), err)
	}
	if validBytes != info.Size() {
		return nil, truncatedError(path)
	}
	return &manifest, nil
}

func checkTable(path string, manifest *badger.Manifest) error {
	id, hasID := table.ParseFileID(path)
	_, listed := manifest.Tables[id]
	if !hasID || !listed {
		return fmt.Errorf("%s is not in the store's %s, which is damaged; restore the directory from a copy", path, badger.ManifestFilename)
	}

	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open a table: %w", err)
	}
	defer func() { _ = file.Close() }()
	if !hasIndex(file) {
		return truncatedError(path)
	}
	return nil
}

// hasIndex reports whether the lengths at the end of a table fit into it. A table ends with its index, the
// length of the index, its checksum and the length of the checksum.
func hasIndex(table *os.File) bool {
	info, err := table.Stat()
	if err != nil {
		return false
	}
	checksumStart, ok := startOfPart(table, info.Size())
	if !ok {
		return false
	}
	_, ok = startOfPart(table, checksumStart)
	return ok
}

// startOfPart returns the offset of the table section whose length is stored in the 4 bytes before end.
func startOfPart(table *os.File, end int64) (start int64, ok bool) {
	var length [4]byte
	lengthStart := end - int64(len(length))
	if _, err := table.ReadAt(length[:], lengthStart); err != nil { // also if lengthStart is negative
		return 0, false
	}
	start = lengthStart - int64(binary.BigEndian.Uint32(length[:]))
	return start, start >= 0
}

func truncatedError(path string) error {
	return fmt.Errorf("%s is damaged or truncated; restore the directory from a copy", path)
}
