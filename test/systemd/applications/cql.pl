# Runs one statement on the local Cassandra node at consistency level ALL, and prints each returned value on a line.
# Cassandra's jars contain no shell, and a Java client would need seconds to start.
use strict;
use IO::Socket::INET;

my ($ERROR, $STARTUP, $QUERY, $ALL, $SKIP_METADATA, $ROWS) = (0, 1, 7, 5, 2, 2);
my $server = IO::Socket::INET->new("127.0.0.1:9042") or die "cannot connect: $@\n";

# Sends a frame of the native protocol, version 4, and returns the body of the response.
sub request {
  print $server pack("C C n C N/a*", 4, 0, 0, @_);
  read($server, my $header, 9) == 9 or die "no response\n";
  my ($opcode, $length) = unpack("x4 C N", $header);
  read($server, my $body, $length);
  die unpack("x4 n/a", $body) . "\n" if $opcode == $ERROR;
  return $body;
}

request($STARTUP, pack("n n/a* n/a*", 1, "CQL_VERSION", "3.0.0"));
my $result = request($QUERY, pack("N/a* n C", $ARGV[0], $ALL, $SKIP_METADATA));
print map { "$_\n" } unpack("x16 (N/a)*", $result) if unpack("N", $result) == $ROWS;
