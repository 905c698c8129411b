package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// checkTables checks that Badger's manifest lists all tables, and that none was cut off.
// Badger would remove tables that are not listed, even from a store opened for reading
// only, and would crash at one that was cut off.
//
// A table ends with its index, the length of the index, its checksum and the length of the
// checksum.
func checkTables(dir string) error {
	listed, err := manifest(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("list the tables: %w", err)
	}
	for _, entry := range files {
		if filepath.Ext(entry.Name()) != ".sst" {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		if id, ok := table.ParseFileID(path); !ok || !listed(id) {
			return fmt.Errorf("%s is not in the store's %s, which is damaged; restore the directory from a copy", path, badger.ManifestFilename)
		}
		file, err := os.Open(path)
		if err != nil {
			return fmt.Errorf("open a table: %w", err)
		}
		whole := hasIndex(file)
		if err := file.Close(); err != nil {
			return fmt.Errorf("read a table: %w", err)
		}
		if !whole {
			return fmt.Errorf("%s is damaged or was cut off; restore the directory from a copy", path)
		}
	}
	return nil
}

// manifest returns a function that reports whether the store's manifest lists a table.
func manifest(path string) (listed func(id uint64) bool, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the manifest: %w", err)
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}
	all, whole, err := badger.ReplayManifestFile(file, 0, badger.DefaultOptions(""))
	if err != nil {
		return nil, fmt.Errorf("%s is damaged or was cut off; restore the directory from a copy: %w", path, err)
	}
	if whole != info.Size() {
		return nil, fmt.Errorf("%s is damaged or was cut off; restore the directory from a copy", path)
	}
	return func(id uint64) bool {
		_, ok := all.Tables[id]
		return ok
	}, nil
}

func hasIndex(table *os.File) bool {
	info, err := table.Stat()
	if err != nil {
		return false
	}
	end := info.Size()
	for range 2 { // the checksum, then the index
		var length [4]byte
		end -= int64(len(length))
		if end < 0 {
			return false
		}
		if _, err := table.ReadAt(length[:], end); err != nil {
			return false
		}
		end -= int64(binary.BigEndian.Uint32(length[:]))
	}
	return end >= 0
}
