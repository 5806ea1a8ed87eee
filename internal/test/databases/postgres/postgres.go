// Package postgres runs a private PostgreSQL server for a test or a benchmark.
package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	_ "github.com/lib/pq"
)

// SocketName is the name of a server's socket in its directory.
const SocketName = ".s.PGSQL.5432"

const startMax = time.Minute

// Server is a PostgreSQL server that listens only on a Unix socket. It is not safe for concurrent use.
type Server struct {
	Programs string // the directory of postgres and psql
	Sockets  string // the directory of the socket

	data     string
	settings []string
	user     *syscall.Credential // nil: that of this process
	process  *os.Process
	exited   chan struct{}
}

// Start creates a database cluster in a new directory below parent, and starts its server with
// settings such as "fsync=off". An empty parent means the temporary directory.
//
// Start removes the PG variables from the environment, so that they cannot redirect a connection.
func Start(parent string, settings ...string) (_ *Server, err error) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "PG") {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	if err != nil {
		return nil, err
	}
	s := &Server{settings: settings}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.Programs, err = findPrograms(); err != nil {
		return nil, err
	}
	if s.user, err = serverUser(); err != nil {
		return nil, err
	}
	if s.data, err = s.makeDir(parent); err != nil {
		return nil, err
	}
	if s.Sockets, err = s.makeDir(""); err != nil { // The path of a socket must be short.
		return nil, err
	}
	initdb := s.command("initdb", "-D", s.data, "--username=test", "--auth=trust", "--no-sync", "--locale=C", "--encoding=UTF8")
	if out, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb (as root, it runs as the user nobody, who must be able to reach %s): %w\n%s", s.data, err, out)
	}
	return s, s.start()
}

// findPrograms looks on the path, and then where Debian installs the server.
func findPrograms() (string, error) {
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // The pattern is valid.
		if len(found) == 0 {
			return "", errors.New("PostgreSQL is not installed: run scripts/install-databases.sh, or put its initdb on the path")
		}
		initdb = found[len(found)-1]
	}
	initdb, err = filepath.EvalSymlinks(initdb)
	return filepath.Dir(initdb), err
}

// serverUser returns another user if this process is root, because PostgreSQL refuses to run as root.
func serverUser() (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, badUser := strconv.ParseUint(u.Uid, 10, 32)
	gid, badGroup := strconv.ParseUint(u.Gid, 10, 32)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(badUser, badGroup)
}

// makeDir creates a directory that only the server's user can enter.
func (s *Server) makeDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "trial-postgres")
	if err == nil && s.user != nil {
		err = os.Chown(dir, int(s.user.Uid), int(s.user.Gid))
	}
	if err != nil {
		return dir, err
	}
	return filepath.Abs(dir)
}

func (s *Server) command(program string, arguments ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(s.Programs, program), arguments...)
	c.Dir = s.Sockets
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.user, Setpgid: true, Pdeathsig: syscall.SIGQUIT}
	return c
}

// start starts the server and waits until it accepts connections.
func (s *Server) start() error {
	arguments := []string{"-D", s.data, "-k", s.Sockets, "-p", "5432", "-c", "listen_addresses="}
	for _, setting := range s.settings {
		arguments = append(arguments, "-c", setting)
	}
	log, err := os.Create(filepath.Join(s.Sockets, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	c := s.command("postgres", arguments...)
	c.Stderr = log
	if err := c.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.process, s.exited = c.Process, exited
	ctx, cancel := context.WithTimeout(context.Background(), startMax)
	defer cancel()
	go func() {
		_ = c.Wait() // The log says why a server has ended.
		cancel()
		close(exited)
	}()
	db, err := sql.Open("postgres", DataSource(s.Sockets))
	if err != nil {
		return err
	}
	defer db.Close()
	for db.PingContext(ctx) != nil {
		if ctx.Err() != nil {
			text, err := os.ReadFile(log.Name())
			return errors.Join(fmt.Errorf("PostgreSQL has not started:\n%s", text), err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

// DataSource returns the data source name of the server or proxy whose socket is in a directory.
func DataSource(sockets string) string {
	return fmt.Sprintf("host='%s' port=5432 user=test dbname=postgres sslmode=disable", sockets)
}

// stop ends the server without a checkpoint, and without writing its WAL buffers.
func (s *Server) stop() error {
	if s.process == nil {
		return nil
	}
	if err := s.process.Signal(syscall.SIGQUIT); err != nil {
		return fmt.Errorf("stop PostgreSQL: %w", err)
	}
	<-s.exited
	s.process = nil
	return nil
}

// Crash ends the server as a crash does, and starts it again.
func (s *Server) Crash() error {
	if err := s.stop(); err != nil {
		return err
	}
	return s.start()
}

// Close ends the server and removes its files.
func (s *Server) Close() error {
	return errors.Join(s.stop(), os.RemoveAll(s.data), os.RemoveAll(s.Sockets))
}
