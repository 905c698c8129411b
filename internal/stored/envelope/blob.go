package envelope

// blobHead is the length of what precedes the body of metadata, a session's value or a cached state:
// version and flags.
const blobHead = 2

// Seal encodes plain. If it encrypts, Open needs the same key family and id.
func (e Envelope) Seal(family, id string, plain []byte) []byte {
	head := make([]byte, blobHead, blobHead+maxSealBytes+len(plain))
	head[versionAt] = formatVersion
	return e.wrap(head, family, id, plain)
}

// Open is the inverse of Seal. The result may share memory with raw. Errors wrap
// ErrCorrupt, ErrNewerFormat, ErrUnknownKey, ErrNotEncrypted or ErrTooLarge.
func (e Envelope) Open(family, id string, raw []byte) ([]byte, error) {
	if err := checkFormat(raw, blobHead); err != nil {
		return nil, err
	}
	return e.unwrap(raw[:blobHead], raw[blobHead:], family, id)
}
