package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/bench"
)

// process is the process of a peer, and what it has measured.
type process struct {
	peer    *peer
	dir     string
	command *exec.Cmd
	to      io.WriteCloser
	from    *json.Decoder

	result    bench.Result
	latencies []*hdrhistogram.Histogram // of each round
}

// start starts the process of a peer. It opens the log in p.dir.
func (p *process) start(ctx context.Context, w *work) (answer, error) {
	program, err := os.Executable()
	if err != nil {
		return answer{}, err
	}
	p.command = exec.Command(program, childArgument)
	p.command.Stderr = os.Stderr
	p.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches the parent, which ends the children
	if p.to, err = p.command.StdinPipe(); err != nil {
		return answer{}, err
	}
	out, err := p.command.StdoutPipe()
	if err != nil {
		return answer{}, err
	}
	p.from = json.NewDecoder(out)
	if err := p.command.Start(); err != nil {
		p.command = nil
		return answer{}, err
	}
	return p.ask(ctx, &request{Do: doOpen, Peer: p.peer.name, Dir: p.dir, Work: *w})
}

// ask sends a request and waits for the answer. If ctx ends, it kills the process.
func (p *process) ask(ctx context.Context, r *request) (a answer, err error) {
	stop := context.AfterFunc(ctx, func() { _ = p.command.Process.Kill() })
	defer stop()
	if err = json.NewEncoder(p.to).Encode(r); err == nil {
		err = p.from.Decode(&a)
	}
	switch {
	case ctx.Err() != nil:
		return a, ctx.Err()
	case err != nil:
		return a, fmt.Errorf("%s: %s: its process has ended: %w", p.peer.title, r.Do, err)
	case a.Error != "":
		return a, fmt.Errorf("%s: %s: %s", p.peer.title, r.Do, a.Error)
	}
	return a, nil
}

// kill ends the process as kill -9 does, and waits until it has ended.
func (p *process) kill() error {
	if p.command == nil {
		return nil
	}
	c := p.command
	p.command = nil
	if err := c.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	_ = c.Wait() // the error is that it was killed
	return nil
}

// restart closes the log, and opens it in a new process.
func (p *process) restart(ctx context.Context, w *work) error {
	_, err := p.ask(ctx, &request{Do: doClose})
	if err = errors.Join(err, p.kill()); err == nil {
		_, err = p.start(ctx, w)
	}
	return err
}

// end closes the log and removes its directory.
func (p *process) end() (err error) {
	if p.command != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err = p.ask(ctx, &request{Do: doClose})
	}
	return errors.Join(err, p.kill(), os.RemoveAll(p.dir))
}

// measure does one work with all peers that have it, in turn, and adds the results to the
// report. A peer that fails is left out; an error of oncelog ends the measurement.
func measure(ctx context.Context, s *settings, w *work, dir string, r *bench.Report) (err error) {
	var all []*process
	defer func() {
		for _, p := range all {
			err = errors.Join(err, p.end())
		}
	}()
	for i := range peers {
		if s.wants(&peers[i], w) {
			p := &process{peer: &peers[i], dir: filepath.Join(dir, "trial-"+peers[i].name)}
			p.result = bench.Result{Name: "peers/" + w.Name, Side: p.peer.title, Metric: w.metric(), Config: w.config(p.peer)}
			all = append(all, p)
		}
	}
	// each calls do for all peers that have not failed.
	each := func(do func(p *process) error) error {
		for _, p := range slices.Clone(all) {
			err := do(p)
			if err == nil {
				continue
			}
			if ctx.Err() != nil || p.peer.name == oursName {
				return err
			}
			s.show(fmt.Sprintf("%s: left out: %v\n", w.What, err))
			all = slices.DeleteFunc(all, func(o *process) bool { return o == p })
			if err := errors.Join(p.kill(), os.RemoveAll(p.dir)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := each(func(p *process) error { return p.prepare(ctx, w) }); err != nil {
		return err
	}
	for n := range s.rounds + 1 { // the first one warms up
		err := each(func(p *process) error {
			s.show(fmt.Sprintf("%s: %s, round %d of %d", w.What, p.peer.title, n, s.rounds))
			a, err := p.round(ctx, w, s)
			if err == nil && n > 0 {
				err = p.add(w, &a)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	var results []bench.Result
	for _, p := range all {
		results = append(results, p.finished(w)...)
	}
	r.Results = append(r.Results, results...)
	r.Rows = append(r.Rows, rowsOf(w, results)...)
	return nil
}

func (p *process) prepare(ctx context.Context, w *work) error {
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return err
	}
	if _, err := p.start(ctx, w); err != nil || w.Kind != reads {
		return err
	}
	_, err := p.ask(ctx, &request{Do: doFill})
	return err
}

func (p *process) round(ctx context.Context, w *work, s *settings) (answer, error) {
	if w.Fresh || (w.First && p.peer.name == oursName) {
		if err := p.restart(ctx, w); err != nil {
			return answer{}, err
		}
	}
	if w.Kind != opens {
		return p.ask(ctx, &request{Do: doRound, Length: w.length(s)})
	}
	if _, err := p.ask(ctx, &request{Do: doFill}); err != nil {
		return answer{}, err
	}
	if err := p.kill(); err != nil {
		return answer{}, err
	}
	return p.start(ctx, w)
}
