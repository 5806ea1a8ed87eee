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
// The file has a header and slots of equal size. A slot has two copies of its header, a published
// word, the batches, and a descriptor for each batch. docs/internals/file-formats.md describes the bytes.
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
// docs/internals/decisions/write-buffer.md has the reasons for the design.
package buffer
