package lint

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// triedLocks has, by package and lock, the reason why a failed TryLock leaves no work to the holder.
var triedLocks = map[[2]string]string{
	{"", "l.mu"}:                        "the caller waits, assumes that the accumulator has records, or leaves it to the next flush",
	{"", "p.gate"}:                      "the caller waits, or a goroutine does that for it",
	{"", "r.gate"}:                      "the caller waits",
	{"", "j.mu"}:                        "each append adds its own partition",
	{"broker", "o.draining"}:            "the write fails",
	{"internal/basics/invariant", "mu"}: "it only shows that the lock is held",
	{"internal/partition/segment", "files.aheadMu"}: "the store is closing, and needs no more bytes",
	{"internal/partition/segment", "s.mu"}:          "the file stays in the ring",
	{"internal/partition/segment", "w.mu"}:          "the file stays in the ring",
	{"internal/partition/wal", "m.mu"}:              "the simulator asks again",
	{"internal/store/catalog", "c.changeMu"}:        "the next tick tries again",
	{"internal/store/catalog", "s.mu"}:              "the queue repeats the job",
	{"log", "l.flushMu"}:                            "the file stays open, the journal takes the bytes, or the roll goes ahead",
	{"log", "l.maintainMu"}:                         "the roll goes ahead",
}

// checkAttempts reports attempts whose failure orders nothing in Go's memory model, and can therefore lose a wake-up.
func checkAttempts(s *source) (complaints []string) {
	if s.isTest() || s.pkg() == "internal/basics/wait" || strings.HasPrefix(s.path, "internal/test/") {
		return nil
	}
	for n := range ast.Preorder(s.file) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			isAttempt := n.Sel.Name == "TryLock" || n.Sel.Name == "TryRLock"
			if isAttempt && triedLocks[[2]string{s.pkg(), types.ExprString(n.X)}] == "" {
				complaints = append(complaints, s.at(n.Pos(), "a failed %s orders nothing: use wait.Handover, or give the reason in triedLocks", n.Sel.Name))
			}
		case *ast.SelectStmt:
			if isOffer(n) {
				complaints = append(complaints, s.at(n.Pos(), "a dropped send orders nothing: use wait.Notify or wait.Offer"))
			}
		}
	}
	return complaints
}

// isOffer reports whether a select only sends a value or drops it.
func isOffer(s *ast.SelectStmt) bool {
	hasEmpty := func(matches func(ast.Stmt) bool) bool {
		return slices.ContainsFunc(s.Body.List, func(c ast.Stmt) bool {
			clause := c.(*ast.CommClause)
			return len(clause.Body) == 0 && matches(clause.Comm)
		})
	}
	isSend := func(comm ast.Stmt) bool {
		_, ok := comm.(*ast.SendStmt)
		return ok
	}
	isDefault := func(comm ast.Stmt) bool { return comm == nil }
	return len(s.Body.List) == 2 && hasEmpty(isSend) && hasEmpty(isDefault)
}
