// Package databases tests package sqltx against PostgreSQL and SQLite. It is a module of its own, so
// that the main module does not depend on their drivers.
//
// The tests start their own PostgreSQL servers, which listen on Unix sockets in temporary directories.
// A proxy between the driver and the server delays or loses single messages. The kill tests end and
// pause real processes at random, and then compare a table with a topic. They do not cut the power;
// the transaction simulator does that, with a model of the database.
//
// The build tag libsqlite3 links the system's SQLite, which saves a minute of compiling.
package databases
