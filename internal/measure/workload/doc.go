// Package workload runs a mix of producers and consumer groups on a store in this process, or on any Kafka broker. It reads
// the workload files of the OpenMessaging Benchmark, and checks that each group gets each record once.
//
// A Spec describes the mix, and a Target is what it runs on. Run takes each Spec through these phases:
//
//  1. All clients connect, and one record of each producer reaches every group.
//  2. The producers keep their rate for the warm-up, whose figures are dropped.
//  3. If the Spec has a backlog, the consumers pause until they lack that much, and then catch up.
//  4. The measurement lasts for Spec.Length. The consumers then get the remaining records, and the ledger is checked.
//
// Records are due at fixed times, whatever the target does, so a stall shows in every record that it delays. Without a
// rate, the producers send whenever the consumers are not far behind. That finds the highest rate that both sustain at
// once, whereas a search over fixed rates would need minutes to settle.
package workload
