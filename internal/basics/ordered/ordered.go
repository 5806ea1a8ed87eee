// Package ordered stores words with release order: a goroutine that loads the new value
// atomically sees everything that was written before the store.
//
// A store of sync/atomic promises more: no later load of the same goroutine overtakes it. On amd64
// that makes it wait for all earlier stores, and a small append has seven of them. A caller that
// stores and then checks for waiters needs that promise, and must unlock a mutex or use another
// operation of sync/atomic in between.
//
// Only one goroutine at a time may store into a word.
package ordered
