# Sends, answers and captures traffic whose payload has a marker. Every role appends lines to LOG.
#
#   perl marked-traffic.pl capture LOG            logs each frame that shows the marker, on any link of the namespace
#   perl marked-traffic.pl echo LOG ADDRESS...    echoes UDP and TCP on port 7, and logs injected datagrams
#   perl marked-traffic.pl send LOG ADDRESS...    sends datagrams until LOG.stop exists, and logs them and the answers
#   perl marked-traffic.pl talk LOG ADDRESS       exchanges lines over several TCP connections, and never reconnects
#   perl marked-traffic.pl inject LOG FROM TO     sends one datagram without the marker
use strict;
use warnings;
use IO::Select;
use IO::Socket::IP;

my $MARKER = 'plaintext-payload-marker';
my $PORT = 7;
my $GAP = $ENV{GAP_SECONDS} // 0.01;
my ($role, $path, @addresses) = @ARGV;
open my $log, '>>', $path or die "$path: $!";
$log->autoflush(1);
$SIG{PIPE} = 'IGNORE';

sub open_socket { IO::Socket::IP->new(GetAddrInfoFlags => 0, @_) or die "socket: $@" }

sub capture {
  # AF_PACKET, SOCK_RAW and ETH_P_ALL in network byte order.
  socket my $socket, 17, 3, 0x0300 or die "socket: $!";
  print $log "ready\n";
  while (1) {
    defined recv $socket, my $frame, 65536, 0 or next;
    print $log 'plaintext ', unpack('H128', $frame), "\n" if index($frame, $MARKER) >= 0;
  }
}

sub echo {
  my @options = map { [LocalHost => $_, LocalPort => $PORT, ReuseAddr => 1] } @addresses;
  my %kinds;
  my $select = IO::Select->new;
  my $watch = sub { $kinds{$_[0]} = $_[1]; $select->add($_[0]) };
  $watch->(open_socket(@$_, Proto => 'udp'), 'udp'), $watch->(open_socket(@$_, Listen => 64), 'listener') for @options;
  print $log "ready\n";
  while (1) {
    for my $socket ($select->can_read) {
      if ($kinds{$socket} eq 'listener') { $watch->(scalar $socket->accept, 'tcp'); next }
      my $from = recv $socket, my $data, 65536, 0;
      if (!defined $from || $data eq '') { $select->remove($socket) if $kinds{$socket} eq 'tcp' }
      elsif ($kinds{$socket} eq 'tcp') { syswrite $socket, $data }
      elsif ($data =~ /^injected /) { print $log "$data\n" }
      else { send $socket, $data, 0, $from }
    }
  }
}

sub send_datagrams {
  my %sockets;
  while (1) {
    my $is_stopped = -e "$path.stop";
    for my $address (@addresses) {
      # A socket cannot connect while its destination is unreachable.
      my $socket = $sockets{$address} //= eval { open_socket(PeerHost => $address, PeerPort => $PORT, Proto => 'udp') };
      print $log "sent $address\n" unless $is_stopped;
      next unless $socket;
      send $socket, $MARKER, 0 unless $is_stopped;
      # MSG_DONTWAIT
      print $log "answered $address\n" while defined recv $socket, my $answer, 256, 0x40;
    }
    select undef, undef, undef, $GAP;
  }
}

sub talk {
  my @sockets = map { open_socket(PeerHost => $addresses[0], PeerPort => $PORT) } 1 .. 16;
  until (-e "$path.stop") {
    print $log "sent $addresses[0]\n";
    syswrite $_, "$MARKER\n" for @sockets;
    defined readline $_ or die "a connection broke: $!" for @sockets;
    print $log "answered $addresses[0]\n";
    select undef, undef, undef, $GAP * 10;
  }
}

sub inject {
  my ($from, $to) = @addresses;
  send open_socket(LocalHost => $from, PeerHost => $to, PeerPort => $PORT, Proto => 'udp'), "injected $from $to", 0;
}

my %roles = (capture => \&capture, echo => \&echo, send => \&send_datagrams, talk => \&talk, inject => \&inject);
$roles{$role}->();
