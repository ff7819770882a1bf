// Package clients runs consumers of five Kafka client libraries and kcat, and compares what their
// applications receive with a ledger. The consumers have their library's default settings, except
// that they begin at the start of the log and check no CRC under TLS, and that KafkaJS has more time
// to connect. They handle errors as docs/reference/limits.md recommends.
//
// The franz-go consumers run in the calling process. The other libraries run in one process each,
// with these arguments:
//
//	LIBRARY BOOTSTRAP CERTIFICATE GROUP TOPIC...
//
// An empty CERTIFICATE selects plaintext. Each topic gets one consumer, which has the group id
// GROUP-TOPIC. A process runs until it is killed, and prints one line for each event:
//
//	record TOPIC PARTITION OFFSET SHA256 [DELIVERY]   the application has received a record
//	error TOPIC TEXT                                  the application had to handle an error
//	restart TOPIC TEXT                                the library has restarted a consumer by itself
//	fatal TOPIC TEXT                                  a consumer has ended
//
// All other lines are the library's log. `make setup` installs the libraries into build/clients.
//
// [Seek] runs a second program of each library.
//
// [Serdes] is a separate program, which writes topics in Confluent's wire format.
package clients
