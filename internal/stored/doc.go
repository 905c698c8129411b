// Package stored has no code. Its subpackages turn values into the bytes that Redis stores, and back:
//
//	canonicaljson  gives equal values the same JSON, and so the same digest
//	envelope       adds the header, compression and encryption
//
// Every later release must be able to read these bytes. Key names are in package keys.
package stored
