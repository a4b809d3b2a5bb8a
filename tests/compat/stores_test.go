package compat

import (
	"database/sql"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"
)

// A store is a database of programs/fences. dump and restore copy recordedSpace without the
// library, so they keep whatever format a release has written.
type store interface {
	address() string
	// dump returns the contents. SQL has no portable way to read a table's definition, so schema
	// supplies the statement that created it.
	dump(schema func() string) contents
	// restore replaces what a previous test has left with the given contents.
	restore(contents)
}

// contents lists the commands that rebuild a store: an SQL statement, the words of a Redis command,
// or an object's key and body.
type contents [][]string

func (c *contents) add(t *testing.T, command ...string) {
	if !utf8.ValidString(strings.Join(command, " ")) {
		t.Fatalf("JSON cannot hold %q", command)
	}
	*c = append(*c, command)
}

// stores opens each kind of store. Only the PostgreSQL and MySQL servers are shared between tests.
var stores = map[string]func(*testing.T) store{
	"postgres":    func(t *testing.T) store { return openSQL(t, "pgx", server(t, "DISTLOCK_TEST_POSTGRES")) },
	"mysql":       func(t *testing.T) store { return openSQL(t, "mysql", server(t, "DISTLOCK_TEST_MYSQL")) },
	"sqlite":      func(t *testing.T) store { return openSQL(t, "sqlite", filepath.Join(t.TempDir(), "fences.db")) },
	"redis":       startRedis,
	"redis-guard": startRedis,
	"s3":          startS3,
}

func server(t *testing.T, variable string) string {
	if os.Getenv(variable) == "" {
		t.Fatalf("%s is not set: \".ci/run compat\" starts the server, and prints why it could not", variable)
	}
	return os.Getenv(variable)
}

type sqlStore struct {
	t           *testing.T
	db          *sql.DB
	driver, dsn string
}

func openSQL(t *testing.T, driver, dsn string) store {
	db := must(sql.Open(driver, dsn))
	t.Cleanup(func() { db.Close() })
	return sqlStore{t: t, db: db, driver: driver, dsn: dsn}
}

func (s sqlStore) address() string { return s.dsn }

func (s sqlStore) dump(schema func() string) (c contents) {
	c.add(s.t, schema())
	header := must(s.db.Query("SELECT * FROM " + recordedSpace))
	columns := must(header.Columns())
	header.Close()

	// The server turns each value into a literal, which keeps its type.
	mark, toLiteral := "`", "quote"
	if s.driver == "pgx" {
		mark, toLiteral = `"`, "quote_nullable"
	}
	var quoted []string
	for i := range columns {
		columns[i] = mark + columns[i] + mark
		quoted = append(quoted, toLiteral+"("+columns[i]+")")
	}
	rows := must(s.db.Query("SELECT " + strings.Join(quoted, ", ") + " FROM " + recordedSpace))
	defer rows.Close()
	for rows.Next() {
		literals, targets := make([]string, len(columns)), make([]any, len(columns))
		for i := range literals {
			targets[i] = &literals[i]
		}
		if err := rows.Scan(targets...); err != nil {
			s.t.Fatal(err)
		}
		c.add(s.t, "INSERT INTO "+recordedSpace+" ("+strings.Join(columns, ", ")+") VALUES ("+strings.Join(literals, ", ")+")")
	}
	if err := rows.Err(); err != nil {
		s.t.Fatal(err)
	}
	return c
}

func (s sqlStore) restore(c contents) {
	for _, statement := range slices.Concat(contents{{"DROP TABLE IF EXISTS " + recordedSpace}}, c) {
		if _, err := s.db.Exec(statement[0]); err != nil {
			s.t.Fatalf("%s: %v", statement[0], err)
		}
	}
}

type redisStore struct {
	t      *testing.T
	client *redis.Client
}

// startRedis starts a server for one test, because all keys of a slot share the hash of fences.
func startRedis(t *testing.T) store {
	addr := ports.Pick(t, 1)[0]
	host, port, _ := strings.Cut(addr, ":")
	command := strings.Fields(server(t, "DISTLOCK_TEST_REDIS_SERVER"))
	command = append(command, "--bind", host, "--port", port, "--dir", t.TempDir(), "--save", "")
	p := startProcess(t, command[0], command[1:]...)
	p.await("Redis", func() bool { return strings.Contains(read(p.log), "eady to accept connections") })
	client := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { client.Close() })
	return redisStore{t: t, client: client}
}

func (s redisStore) address() string { return s.client.Options().Addr }

// dump avoids the command DUMP, because a server rejects the output of a later version.
func (s redisStore) dump(func() string) (c contents) {
	ctx := s.t.Context()
	for _, key := range must(s.client.Keys(ctx, "*").Result()) {
		switch kind := must(s.client.Type(ctx, key).Result()); kind {
		case "string":
			c.add(s.t, "SET", key, must(s.client.Get(ctx, key).Result()))
		case "hash":
			for field, value := range must(s.client.HGetAll(ctx, key).Result()) {
				c.add(s.t, "HSET", key, field, value)
			}
		case "zset":
			for _, z := range must(s.client.ZRangeWithScores(ctx, key, 0, -1).Result()) {
				c.add(s.t, "ZADD", key, strconv.FormatFloat(z.Score, 'f', -1, 64), z.Member.(string))
			}
		default:
			s.t.Fatalf("%s is a %s, which the test cannot record", key, kind)
		}
	}
	return c
}

func (s redisStore) restore(c contents) {
	for _, command := range c {
		var words []any
		for _, word := range command {
			words = append(words, word)
		}
		if err := s.client.Do(s.t.Context(), words...).Err(); err != nil {
			s.t.Fatalf("%q: %v", command, err)
		}
	}
}

const s3Bucket = "shop"

type s3Store struct {
	t       *testing.T
	backend *s3mem.Backend
	url     string
}

func startS3(t *testing.T) store {
	backend := s3mem.New()
	if err := backend.CreateBucket(s3Bucket); err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(gofakes3.New(backend).Server())
	t.Cleanup(s.Close)
	return s3Store{t: t, backend: backend, url: s.URL}
}

func (s s3Store) address() string { return s.url + "/" + s3Bucket }

func (s s3Store) dump(func() string) (c contents) {
	for _, entry := range must(s.backend.ListBucket(s3Bucket, nil, gofakes3.ListBucketPage{})).Contents {
		object := must(s.backend.GetObject(s3Bucket, entry.Key, nil))
		c.add(s.t, entry.Key, string(must(io.ReadAll(object.Contents))))
	}
	return c
}

func (s s3Store) restore(c contents) {
	for _, object := range c {
		key, body := object[0], object[1]
		must(s.backend.PutObject(s3Bucket, key, map[string]string{}, strings.NewReader(body), int64(len(body)), nil))
	}
}
