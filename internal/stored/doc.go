// Package stored has no code. Its folders turn values into the bytes that Redis stores, and back:
//
//	canonicaljson  gives equal values the same JSON, and so the same digest
//	envelope       adds the header, compression and encryption
//
// Every later release has to open these bytes. The names of the keys are in package keys.
package stored
