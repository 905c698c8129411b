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

	if err := checkFormat(file); err != nil {
		return nil, err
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

// checkFormat rejects the manifest of an older Badger. A manifest starts with "Bdgr" and the number of its format.
func checkFormat(manifest *os.File) error {
	const formatOfV2, formatOfV3 = 7, 8 // v4 has kept the format of v3
	var head [8]byte
	n, _ := manifest.ReadAt(head[:], 0) // ignore the error: Badger reports an unreadable manifest later
	format := binary.BigEndian.Uint32(head[4:])
	if n < len(head) || string(head[:4]) != "Bdgr" || format == 0 || format >= formatOfV3 {
		return nil
	}
	version, command := "v1", "github.com/dgraph-io/badger/badger@v1.6.2"
	if format == formatOfV2 {
		version, command = "v2", "github.com/dgraph-io/badger/v2/badger@v2.2007.4"
	}
	return fmt.Errorf("%s is a store of an older Badger (%s); write a backup with that version's command "+
		"(go run %s backup --dir %[1]s -f badger.bak) and migrate that", filepath.Dir(manifest.Name()), version, command)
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

// hasIndex reports whether a table file is large enough for the index and the checksum that its footer declares. A
// table ends with its index, the length of the index, its checksum and the length of the checksum.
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
