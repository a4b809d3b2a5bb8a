//go:build long && unix

package process

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// leaveTime is the time that a process has to finish its work and leave, as in examples/http.
const leaveTime = 20 * time.Second

// serve makes the process behave like examples/http. It serves health checks over HTTP and leaves
// on SIGTERM.
func (p *process) serve() error {
	l, err := net.Listen("tcp", p.config.Web)
	if err != nil {
		return err
	}
	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM)
	server := &http.Server{Handler: p.cluster.Handler(), ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(l) }() // ended by Shutdown, or with the process
	go func() {                         // ends the process
		<-term
		p.shutDown(server)
		os.Exit(0)
	}()
	return nil
}

// shutDown finishes the running work and leaves, like examples/http. It reports the result.
func (p *process) shutDown(server *http.Server) {
	bounded, cancel := context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	began := now()
	close(p.last)
	err := server.Shutdown(bounded)
	finished := make(chan struct{})
	p.mu.Lock() // include all workers that have started by now
	load := p.load
	p.mu.Unlock()
	go func() { defer close(finished); load.Wait() }() // ends with the workers, or with the process
	select {
	case <-finished:
	case <-bounded.Done():
		err = errors.Join(err, errors.New("the workers did not finish in time"))
	}
	close(p.leave)
	said := left{}
	if err = errors.Join(err, p.cluster.Leave(bounded)); err != nil {
		said.Error = err.Error()
	}
	said.Took = time.Duration(now() - began)
	p.say(answer{Left: &said})
}

// useDNSServer makes this process resolve names with the given server.
func useDNSServer(server string) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, server)
	}}
}
