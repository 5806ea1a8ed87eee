// Command clusterdemo is "make cluster". It starts three nodes on this machine, shows their status,
// kills the leader under a running pipeline, and checks that each record was processed exactly once.
// The exit status is 1 if a check fails.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

const nodes = 3

// demo is one run.
type demo struct {
	program, dir string
	clients      [nodes + 1]string // addresses by node
	list         string            // of --cluster
	running      [nodes + 1]*serveproc.Process
}

func main() {
	d := &demo{}
	flag.StringVar(&d.program, "oncelog", "bin/oncelog", "the command")
	orders := flag.Int("orders", 60_000, "records to process")
	port := flag.Int("port", 0, "the first of six ports; 0: free ones")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	err := d.prepare(*port)
	if err == nil {
		err = d.run(ctx, *orders)
	}
	cancel()
	stop()
	for node := range d.running {
		_ = d.stop(node, syscall.SIGKILL) // it is killed
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "cluster: %v\nThe directories and logs of the nodes are in %s\n", err, d.dir)
		os.Exit(1)
	}
	if err := os.RemoveAll(d.dir); err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
	}
	fmt.Println("\nAll checks passed.")
}

// prepare chooses the directory and the addresses.
func (d *demo) prepare(port int) (err error) {
	var addresses, list []string
	for i := range 2 * nodes {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+min(port, 1)*i))
		if err != nil {
			return err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	for i := range nodes {
		d.clients[i+1], list = addresses[i], append(list, fmt.Sprintf("%d=%s", i+1, addresses[nodes+i]))
	}
	d.list = strings.Join(list, ",")
	d.dir, err = os.MkdirTemp("", "oncelog-cluster.")
	return err
}

func step(text string) { fmt.Printf("\n== %s\n", text) }

func (d *demo) run(ctx context.Context, orders int) error {
	step("three nodes")
	if err := errors.Join(d.start(1), d.start(2), d.start(3), d.status(ctx, true)); err != nil {
		return err
	}
	step(fmt.Sprintf("a pipeline of Kafka's client makes a bill of each of %d orders, in transactions", orders))
	p, err := feed(ctx, d.clients[1:], orders)
	if err != nil {
		return err
	}
	defer p.client.Close()
	if err := p.start(ctx); err != nil {
		return err
	}
	if err := p.await(orders / 3); err != nil {
		return err
	}
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	step(fmt.Sprintf("kill -9 the leader, node %d, after %d bills, and delete its directory", leader, p.billed.Load()))
	_ = d.stop(leader, syscall.SIGKILL) // it is killed
	if err := errors.Join(os.RemoveAll(d.data(leader)), p.await(orders)); err != nil {
		return err
	}
	fmt.Printf("  The pipeline went on to the end. Its longest pause was %v.\n", time.Duration(p.pause.Load()).Round(time.Millisecond))
	if err := d.status(ctx, false); err != nil {
		return err
	}
	step(fmt.Sprintf("start node %d with the same line: it copies the store, and gets the lead back", leader))
	if err := errors.Join(d.start(leader), d.status(ctx, true)); err != nil {
		return err
	}
	if err := d.show(ctx, "cluster", "lead", fmt.Sprint(leader), "--server", d.servers()); err != nil {
		return err
	}
	step("read all bills from that node")
	if err := p.check(ctx); err != nil {
		return err
	}
	fmt.Printf("  %d orders, %d bills: each exactly once, and in order.\n", orders, orders)
	return errors.Join(d.stop(1, syscall.SIGTERM), d.stop(2, syscall.SIGTERM), d.stop(3, syscall.SIGTERM))
}

func (d *demo) data(node int) string { return filepath.Join(d.dir, fmt.Sprint("n", node)) }

// servers returns the addresses of the nodes that run.
func (d *demo) servers() string {
	var list []string
	for node, p := range d.running {
		if p != nil {
			list = append(list, d.clients[node])
		}
	}
	return strings.Join(list, ",")
}

func (d *demo) start(node int) (err error) {
	cmd := serveproc.Command(d.program, "--data", d.data(node), "--listen", d.clients[node], "--node", fmt.Sprint(node), "--cluster", d.list)
	fmt.Println("$ oncelog", strings.ReplaceAll(strings.Join(cmd.Args[1:], " "), d.dir+"/", ""), "&")
	d.running[node], err = serveproc.Start(cmd, d.data(node)+".log")
	return err
}

// stop sends a signal to a node if it runs, and returns how it has ended.
func (d *demo) stop(node int, signal syscall.Signal) error {
	p := d.running[node]
	if p == nil {
		return nil
	}
	d.running[node] = nil
	if err := p.Stop(signal); err != nil {
		return fmt.Errorf("stop node %d: %w", node, err)
	}
	return nil
}

// show runs the command, and prints it with its output.
func (d *demo) show(ctx context.Context, args ...string) error {
	fmt.Println("$ oncelog", strings.Join(args, " "))
	out, err := exec.CommandContext(ctx, d.program, args...).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		fmt.Print("  ", line)
	}
	return err
}

// status shows the status, and checks that all nodes are in sync, or that they are not.
func (d *demo) status(ctx context.Context, inSync bool) error {
	if inSync {
		return d.show(ctx, "cluster", "status", "--wait", "--timeout", "2m", "--server", d.servers())
	}
	err := d.show(ctx, "cluster", "status", "--server", d.servers())
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		return fmt.Errorf("a node is down, and the exit status is not 1: %v", err)
	}
	return nil
}

func (d *demo) leader(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, d.program, "cluster", "status", "--wait", "-o", "json", "--server", d.servers()).Output()
	for line := range strings.Lines(string(out)) {
		var row struct{ Leader int }
		if json.Unmarshal([]byte(line), &row) == nil && row.Leader > 0 {
			return row.Leader, nil
		}
	}
	return 0, fmt.Errorf("the status has no leader: %s (%v)", out, err)
}
