// Package filter checks memberlist's packets and streams before memberlist reads them, because
// memberlist trusts its input. It decompresses messages recursively, allocates as many nodes as a
// header declares, and uses a decoder that allocates as many bytes as an extension declares. A
// panic on one of its goroutines would end the program. So the filter receives each message
// completely, and accepts only the kind that memberlist itself produces: flat maps of a few fields,
// each a number or a short text.
//
// The filter also checks the group's label, and does all encryption. Each encrypted packet names
// its sender, its receiver and the time since the sender's start. The filter drops copies, late
// packets and packets for an earlier instance.
//
// No other package knows memberlist's wire format. So this one also removes nodes from outgoing
// exchanges, and builds replies to probes. An exchange is memberlist's push/pull of member lists.
package filter
