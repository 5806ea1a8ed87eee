// Package buffer has the write buffers of segments: an append is a copy in memory that
// readers see at once, and it is written to the segment file later, in large pieces.
//
// A Buffer is put over the file of one segment, and readers use it as that file. Its memory
// comes in chunks from a Source: a Pool of plain memory, for logs whose appends the commit
// journal protects; or Slots of a mapped file, which survives the end of the process and is
// read by ReadSlots.
//
// The package promises:
//   - A ReadAt that begins after a Put returned reads what was put, from memory or from the
//     file, whatever is written back or released meanwhile.
//   - After a WriteBack without error, everything below its limit is in the file.
//   - WriteOnce may write bytes earlier, but it releases no memory, whether or not it fails.
//   - After the end of the process at any instruction, ReadSlots returns for each slot the
//     batches that were published and not yet written back completely, and perhaps the one
//     that was being put.
//   - After a power loss ReadSlots returns some of these, from the first on, and never a
//     batch of another partition or of an earlier use of the slot.
//
// Left to others: what is durable, when to write back and up to where, whether a slot
// continues a segment, and to keep readers below what is published.
//
// Put and ReadAt allocate nothing, and WriteBack only to release chunks. ReadAt takes no lock,
// Put one for each new chunk. See Buffer for what may run concurrently.
//
// # The file of Slots
//
// The file, oncelog.tail, has a header and slots of equal size. Each slot holds one contiguous piece of one segment.
// The size of the slots can change at each startup.
//
// Put copies a batch, then writes its descriptor, then stores the published
// word. That word has both the count and the bytes of the batches, so that
// they cannot disagree. The word is believed within one boot of the machine. After
// a power loss any page may be older than any other, and some may be of an earlier
// use of the slot: there a batch counts if its own checksum is right, its
// descriptor has the generation in the header and fits the batch and its
// place, and the same holds for all before it. Two uses of a slot never have the
// same generation.
//
// A slot is freed by a header without generation, in memory only. So a power loss
// may bring back batches that were drained before: they are still genuine and
// still stand where the segment has them. Only a truncation makes them wrong, and
// before it is answered Slots.Sync makes the headers durable.
//
// On a full disk, startup briefly renames the file to oncelog.tail.recovered once the segments have all its data. A
// leftover file with that name is removed.
//
// docs/internals/decisions/write-path.md has the reasons for the design.
//
// # Format
//
// Numbers are little-endian, and xxHash64 uses seed 0. The header takes the first 4,096 bytes of the file, and the
// slots follow. The codecs are in header.go and descriptor.go.
//
//	Byte  Size  File header field
//	   0    16  "oncelog tail" and four zero bytes
//	  16     4  Version, 1. Newer versions are refused.
//	  20     4  Number of slots
//	  24     8  Slot size, a multiple of 4,096
//	  32     8  First 8 bytes of the store id
//	  40    16  Boot id of the machine when the file was last mapped
//	  56     8  xxHash64 of the preceding 56 bytes
//
// A slot has two copies of its header, at bytes 0 and 2,048. Use the valid copy with the higher sequence number. At
// byte 1,024 is the 64-bit published word, with the number of batches in its upper half and their total size in its
// lower half. The batches start at byte 4,096, exactly as they are stored in the segment.
//
//	Byte  Size  Slot header field
//	   0     8  xxHash64 of bytes 8 to 79
//	   8     8  Sequence number of this header
//	  16     8  Generation, a random number for each use of the slot, or 0 if it is free
//	  24     4  State, 1 for free and 2 for used
//	  28     4  Partition
//	  32    16  Topic id, as in the frames of the journal
//	  48     8  Base offset of the segment
//	  56     8  Position of the first batch in the segment
//	  64     8  Base offset of the first batch
//	  72     4  Number of the slot, followed by 4 zero bytes
//
// Each batch has a 16-byte descriptor. Descriptors grow downward from the end of the slot, so batch 0 has the last 16
// bytes. A descriptor has four 32-bit fields: a check value, and the batch's CRC, size and leader epoch. The check
// value is computed with unsigned 64-bit numbers, where mix(a, b) is the XOR of the two halves of the 128-bit product:
//
//	h = mix(generation ^ 0x243f6a8885a308d3, position in the segment ^ 0x13198a2e03707345)
//	h = mix(h ^ base offset of the batch, number of the batch ^ 0xa4093822299f31d1)
//	h = mix(h ^ (CRC | size << 32), leader epoch as uint32 ^ 0x082efa98ec4e6c89)
//	check = lower 32 bits of (h ^ h >> 32)
//
// The batches of a slot are numbered from 0. If the file's boot id is the machine's current one, the published word
// says how many batches are valid. Otherwise a batch is valid only if its CRC and descriptor are right, its offset
// follows the previous batch, and all earlier batches of the slot are valid.
package buffer
