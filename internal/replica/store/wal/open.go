package wal

import "errors"

// Open verifies the whole file and calls visit for each record, oldest first. It drops a torn final
// record, which the next Append overwrites. Any other damage that it can detect (see the package
// comment) is reported as a *CorruptError, and the file is left unchanged. If visit returns an
// error, Open stops and returns it.
func Open(file File, visit func(at Position, record []byte) error) (*Log, error) {
	l := Create(file)
	durable, err := l.scan()
	if err != nil {
		return nil, err
	}
	var last []byte
	end := l.header.first
	for {
		record, err := l.readRecord(end)
		if errors.Is(err, errIncomplete) {
			break
		}
		if err == nil {
			err = visit(end, record)
		}
		if err != nil {
			return nil, err
		}
		last = record
		end += Position(sectorsFor(len(record)))
	}
	if end < durable {
		return nil, corrupt("record %d is incomplete, but the log had reached %d", end, durable)
	}
	// If the previous process died before syncing, or its sync failed, the last record and the header
	// may exist only in the page cache. Rewrite and sync them before the caller relies on them.
	if err := l.write(end-Position(sectorsFor(len(last))), last); err != nil {
		return nil, err
	}
	if err := l.saveHeader(); err != nil {
		return nil, err
	}
	l.header.end = end
	return l, nil
}

// scan reads the header, verifies every sector and finds where each log segment is stored in the
// file. It returns a position before which all records are known to have been durable. A write only
// starts after the previous one is synced, so finding any sector of a record proves that all
// earlier records were durable.
func (l *Log) scan() (durable Position, err error) {
	content := make([]byte, segmentSize)
	if _, err := l.file.ReadAt(content[:sectorSize], 0); err != nil {
		return 0, eofAsCorrupt(err)
	}
	l.header, err = decodeHeader(content[:sectorSize])
	if err != nil {
		return 0, err
	}
	durable = l.header.end
	for slot := range l.header.slots {
		offset := slotOffset(slot)
		if _, err := l.file.ReadAt(content, offset); err != nil {
			return 0, eofAsCorrupt(err)
		}
		use, err := scanSlot(content, offset)
		if err != nil {
			return 0, err
		}
		durable = max(durable, use.newest)
		switch _, taken := l.offsets[use.segment]; {
		case !use.written || use.segment < l.header.first.segment():
			l.free = append(l.free, offset)
		case taken:
			return 0, corrupt("segment %d exists twice", use.segment)
		default:
			// Keep this slot assigned to its segment, even if the slot holds only a torn record. Otherwise a
			// later append could store the same segment in a second slot, and the next Open would report
			// corruption.
			l.offsets[use.segment] = offset
		}
	}
	return durable, nil
}

// slotUse describes the newest log segment found in a slot, which is a reusable 64 KiB region of
// the file. Any other sectors in the slot are left over from segments that Trim has dropped.
type slotUse struct {
	written bool
	segment uint64
	newest  Position // the newest record that has a sector in the slot
}

func scanSlot(content []byte, offset int64) (use slotUse, err error) {
	for i := range Position(segmentSectors) {
		sector := content[i*sectorSize:][:sectorSize]
		if isZero(sector) {
			continue
		}
		found := decodeLabel(sector)
		if !isSealed(sector) || found.position()%segmentSectors != i {
			return use, corrupt("the sector at byte %d is damaged", offset+int64(i)*sectorSize)
		}
		use = slotUse{true, max(use.segment, found.position().segment()), max(use.newest, found.record)}
	}
	return use, nil
}

// readRecord returns the record at the given position, or errIncomplete.
func (l *Log) readRecord(at Position) ([]byte, error) {
	sector := make([]byte, sectorSize)
	if err := l.transfer(l.file.ReadAt, at, sector); err != nil {
		return nil, err
	}
	found := decodeLabel(sector)
	if found.record != at || found.length == 0 {
		return nil, errIncomplete
	}
	if uint64(found.length) > min(MaxRecord, l.header.slots*segmentSize) {
		return nil, corrupt("record %d claims %d bytes", at, found.length)
	}
	record, err := l.Read(at, 0, int(found.length))
	if err == nil && checksum(record) != found.sum {
		// Each sector's checksum is valid, but the record's isn't, so the sectors come from two different
		// torn writes at this position.
		return nil, errIncomplete
	}
	return record, err
}
