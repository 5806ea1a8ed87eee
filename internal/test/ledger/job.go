package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
)

// job is what a request or a record of an input asks for.
type job struct {
	ID     int64
	Kind   jobKind
	X, Y   row
	Amount int
}

type jobKind string

const (
	transfer jobKind = "transfers"
	withdraw jobKind = "joint withdrawals"
	deposit  jobKind = "deposits after lookups"
	duty     jobKind = "changes of duty"
	takeName jobKind = "names taken"
	freeName jobKind = "names freed"
	rename   jobKind = "names changed"
	twins    jobKind = "blind writes"
	audit    jobKind = "audits"
	opening  jobKind = "openings"
	// foreignWrite is the record of a producer that reads nothing and is not checked.
	foreignWrite jobKind = "foreign writes"
)

var jobKinds = []jobKind{transfer, transfer, transfer, withdraw, deposit, duty, duty, takeName, takeName, freeName, rename, twins, audit, audit}

// newID returns an id that is unique among all processes of a test.
func newID() int64 { return 1 + rand.Int64N(1<<62) }

func newJob() job { return newJobOf(jobKinds[rand.IntN(len(jobKinds))]) }

func newJobOf(kind jobKind) job {
	j := job{ID: newID(), Kind: kind, Amount: 1 + rand.IntN(60)}
	switch j.Kind {
	case duty:
		side := rand.N[row](2 * shifts)
		j.X, j.Y = firstDuty+side, firstDuty+(side^1)
	case takeName, freeName, rename:
		j.X, j.Y = twoOf(firstName, names)
	case twins:
		j.X, j.Y = twoOf(firstTwin, 2)
	default:
		j.X, j.Y = twoOf(firstAccount, accounts+wallets)
	}
	return j
}

// twoOf returns two different rows of the n from first on.
func twoOf(first, n row) (x, y row) {
	x = rand.N(n)
	y = (x + 1 + rand.N(n-1)) % n
	return first + x, first + y
}

// step is one read or put. An empty value means that the row is absent.
type step struct {
	Row   row
	Value string `json:",omitempty"`
	IsPut bool   `json:",omitempty"`
}

// event is the record that a job sends in its transaction. A foreign write sends one before its record, and one without
// steps after its acknowledgement.
type event struct {
	Job   int64
	Kind  jobKind
	Steps []step
}

func message(v any) oncelog.Message {
	value, err := json.Marshal(v)
	if err != nil {
		panic(err) // Jobs and events have only numbers and texts.
	}
	return oncelog.Message{Value: value}
}

// access is a Txn or an Output, with the context of its function.
type access interface {
	// LookUp is Table.Get.
	LookUp(table string, key []byte) ([]byte, error)
	Get(table string, key []byte) ([]byte, error)
	Put(table string, key, value []byte) error
	Send(topic string, m oncelog.Message) error
}

var (
	// errRefused is the answer of a job that the rows do not allow, such as one for a name that is taken.
	errRefused = errors.New("the job is refused")
	// errImpossible is the answer of a job whose reads were of different moments. The store must run the job again.
	errImpossible = errors.New("a job has seen a state that never was")
)

// attempt is one run of a job. It keeps the first error of the store, and does nothing afterwards.
type attempt struct {
	job
	in    access
	stamp int64 // makes the values of this attempt unique
	steps []step
	err   error
}

func newAttempt(j job, in access) *attempt { return &attempt{job: j, in: in, stamp: newID()} }

// dawdle sometimes lets other goroutines run.
func dawdle() {
	for range max(rand.IntN(8)-4, 0) {
		runtime.Gosched()
	}
}

func (a *attempt) get(r row) string { return a.read(a.in.Get, r) }

func (a *attempt) read(get func(table string, key []byte) ([]byte, error), r row) string {
	if a.err != nil {
		return ""
	}
	var value []byte
	value, a.err = get(r.table(), r.key())
	a.steps = append(a.steps, step{Row: r, Value: string(value)})
	dawdle()
	return string(value)
}

func (a *attempt) balance(r row) int { return amountOf(a.get(r)) }

func amountOf(value string) int {
	amount, _, _ := strings.Cut(value, "@")
	n, _ := strconv.Atoi(amount) // An absent row has 0, and the check finds any other value.
	return n
}

// bytesOf returns the value of a step as a table has it.
func bytesOf(value string) []byte {
	if value == "" {
		return nil
	}
	return []byte(value)
}

func (a *attempt) put(r row, value string) {
	if a.err == nil {
		a.err = a.in.Put(r.table(), r.key(), bytesOf(value))
		a.steps = append(a.steps, step{Row: r, Value: value, IsPut: true})
	}
}

func (a *attempt) set(r row, amount int) { a.put(r, fmt.Sprintf("%d@%x", amount, a.stamp)) }

func (a *attempt) remove(r row) { a.put(r, "") }

// touch deletes a key that has never existed. That makes the transaction one that changes the table.
func (a *attempt) touch(table string) {
	if a.err == nil {
		a.err = a.in.Put(table, fmt.Append(nil, "scratch/", a.stamp), nil)
	}
}

// run does the job, and returns the error of the store or else the job's answer.
func (a *attempt) run() error {
	answer := a.decide()
	if rand.IntN(8) == 0 {
		a.get(a.X) // It must show the attempt's own put, or else the same value again.
	}
	if a.err != nil {
		return a.err
	}
	return answer
}

func (a *attempt) decide() error {
	switch a.Kind {
	case transfer:
		return a.transfer()
	case withdraw:
		own, other := a.balance(a.X), a.balance(a.Y)
		if own+other < 200+a.Amount {
			a.Amount = -a.Amount
		}
		a.set(a.X, own-a.Amount)
	case deposit:
		a.deposit()
	case duty:
		return a.changeDuty()
	case takeName:
		if a.get(a.X) != "" {
			return errRefused
		}
		a.set(a.X, 1)
	case freeName:
		if a.get(a.X) == "" {
			return errRefused
		}
		a.remove(a.X)
	case rename:
		if a.get(a.X) == "" {
			return errRefused
		}
		a.remove(a.X)
		if a.get(a.Y) != "" {
			return errRefused // A request thus fails after a put.
		}
		a.set(a.Y, 1)
	case twins:
		if a.Amount%4 == 0 {
			a.remove(a.X)
			a.remove(a.Y)
		} else {
			a.set(a.X, 1)
			a.set(a.Y, 1)
		}
	case audit:
		return a.audit()
	case opening:
		a.open()
	}
	return nil
}

func (a *attempt) transfer() error {
	from, to := a.balance(a.X), a.balance(a.Y)
	if from <= 0 {
		return errRefused
	}
	amount := min(a.Amount, from)
	if amount == from && a.X >= firstWallet {
		a.remove(a.X)
	} else {
		a.set(a.X, from-amount)
	}
	a.set(a.Y, to+amount)
	return nil
}

// deposit changes a row that it has only looked up. It also looks up a price, which takes no part in the serial order.
func (a *attempt) deposit() {
	before := amountOf(a.read(a.in.LookUp, a.X))
	if a.err == nil {
		_, a.err = a.in.LookUp(firstName.table(), []byte("price"))
	}
	a.set(a.X, before+a.Amount)
}

// changeDuty keeps at least one side of a shift on duty.
func (a *attempt) changeDuty() error {
	isOff, isOtherOff := a.get(a.X) != "", a.get(a.Y) != ""
	switch {
	case isOff && isOtherOff:
		return errImpossible
	case isOtherOff:
		return errRefused
	case isOff:
		a.remove(a.X)
	default:
		a.set(a.X, 1)
	}
	return nil
}

// audit only reads. In a pipeline, it sometimes reads all accounts with Output.Each.
func (a *attempt) audit() error {
	first := a.get(firstTwin)
	a.get(a.X)
	a.get(a.Y)
	if out, isWorker := a.in.(outputAccess); isWorker && a.Amount%4 == 0 && a.err == nil {
		var steps []step
		steps, a.err = collect(accountsTable, accountPrefix, func(prefix []byte, f func(key, value []byte) error) error {
			return out.Each(accountsTable, prefix, f)
		})
		a.steps = append(a.steps, steps...)
	}
	if a.get(firstTwin+1) != first {
		return errImpossible
	}
	return nil
}

// open creates the accounts.
func (a *attempt) open() {
	for r := firstAccount; r < firstWallet; r++ {
		if a.get(r) == "" {
			a.set(r, 100)
		}
	}
}

// report sends the event of the attempt.
func (a *attempt) report() error {
	if a.err != nil {
		return a.err
	}
	return a.in.Send(eventsTopic, message(event{Job: a.ID, Kind: a.Kind, Steps: a.steps}))
}

// handle does the job of an input record. A refused job has its event too. With ownsWallets it changes that table, in which
// the records of producers are otherwise no conflict for a pipeline.
func handle(r *oncelog.Record, in access, ownsWallets bool) error {
	var j job
	if err := json.Unmarshal(r.Value, &j); err != nil {
		return err
	}
	a := newAttempt(j, in)
	if ownsWallets {
		a.touch(walletsTable)
	}
	if err := a.run(); err != nil && !errors.Is(err, errRefused) {
		if errors.Is(err, errImpossible) && rand.IntN(2) == 0 {
			panic(err)
		}
		return err
	}
	return a.report()
}
