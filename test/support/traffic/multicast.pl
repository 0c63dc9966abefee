# Sends and receives datagrams for a multicast group or a broadcast address, on UDP port 5701.
#
#   perl multicast.pl listen LOG GROUP...                  logs "SOURCE WORD SIZE" for each datagram
#   perl multicast.pl send DESTINATION WORD SIZE COUNT     pads WORD to SIZE bytes
#   perl multicast.pl forge DESTINATION VNI SOURCE WORD    sends a VXLAN packet as if another node had copied it
use strict;
use warnings;
use Socket qw(:all);

my $PORT = 5701;
my ($role, @arguments) = @ARGV;

sub receive_datagrams {
  my ($path, @groups) = @_;
  open my $log, '>>', $path or die "$path: $!";
  $log->autoflush(1);
  socket my $socket, AF_INET6, SOCK_DGRAM, 0 or die "socket: $!";
  bind $socket, pack_sockaddr_in6($PORT, IN6ADDR_ANY) or die "bind: $!";
  for (@groups) {
    my @option = /:/
      ? (IPPROTO_IPV6, IPV6_JOIN_GROUP, pack_ipv6_mreq(inet_pton(AF_INET6, $_), 0))
      : (IPPROTO_IP, IP_ADD_MEMBERSHIP, pack_ip_mreq(inet_aton($_), INADDR_ANY));
    setsockopt $socket, $option[0], $option[1], $option[2] or die "join $_: $!";
  }
  print $log "ready\n";
  while (my $from = recv $socket, my $data, 65536, 0) {
    my $source = inet_ntop(AF_INET6, (unpack_sockaddr_in6($from))[1]) =~ s/^::ffff://r;
    print $log "$source ", (split ' ', $data)[0], ' ', length $data, "\n";
  }
}

sub send_datagrams {
  my ($destination, $word, $size, $count) = @_;
  my (undef, $to) = getaddrinfo($destination, $PORT, {flags => AI_NUMERICHOST, socktype => SOCK_DGRAM});
  socket my $socket, $to->{family}, SOCK_DGRAM, 0 or die "socket: $!";
  setsockopt $socket, SOL_SOCKET, SO_BROADCAST, 1 or die "setsockopt: $!";
  send $socket, pack("A$size", "$word plaintext-payload-marker"), 0, $to->{addr} or die "send: $!" for 1 .. $count;
}

sub forge {
  my ($destination, $vni, $source, $word) = @_;
  my $udp = pack('nnnn', $PORT, $PORT, 8 + length $word, 0) . $word;
  my @header = (0x4500, 20 + length $udp, 0, 0, 0x0111, 0, unpack('n4', inet_aton($source) . INADDR_BROADCAST));
  my $sum = unpack '%32n*', pack 'n*', @header;
  $header[5] = 0xffff - $sum % 0xffff;
  my $frame = pack('H12 H12 n n*', 'f' x 12, '020000000001', 0x0800, @header) . $udp;
  socket my $socket, AF_INET, SOCK_DGRAM, 0 or die "socket: $!";
  setsockopt $socket, IPPROTO_IP, IP_TTL, 255 or die "setsockopt: $!";
  send $socket, pack('NN', 0x0800_0000, $vni << 8) . $frame, 0, pack_sockaddr_in(64000, inet_aton($destination))
    or die "send: $!";
}

my %roles = (listen => \&receive_datagrams, send => \&send_datagrams, forge => \&forge);
$roles{$role}->(@arguments);
