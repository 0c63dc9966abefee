# Connects two new TAP devices by a cable that delays and loses frames. Some kernels have no netem.
#
#   perl slow-link.pl NAME NAME DELAY_SECONDS LOSS_RATIO SEED
use strict;
use warnings;

my ($first, $second, $delay, $loss, $seed) = @ARGV;
srand $seed;

sub open_tap {
  open my $tap, '+<:unix', '/dev/net/tun' or die "/dev/net/tun: $!";
  # TUNSETIFF with IFF_TAP and IFF_NO_PI
  ioctl $tap, 0x400454ca, my $request = pack 'Z16 s x22', $_[0], 0x1002 or die "$_[0]: $!";
  return $tap;
}

my @taps = map { open_tap $_ } $first, $second;
my ($watched, $now, @queue) = ('', 0);
vec($watched, fileno $_, 1) = 1 for @taps;
syswrite STDOUT, "ready\n";
while (1) {
  my $wait = @queue ? $queue[0][0] - $now : 60;
  # Linux returns the remaining time. Perl's base package has no other precise clock.
  my (undef, $left) = select my $ready = $watched, undef, undef, $wait;
  $now += $wait - $left;
  for my $side (grep { vec $ready, fileno $taps[$_], 1 } 0, 1) {
    sysread $taps[$side], my $frame, 65536 or next;
    push @queue, [$now + $delay, $taps[1 - $side], $frame] if rand() >= $loss;
  }
  while (@queue && $queue[0][0] <= $now) {
    my (undef, $tap, $frame) = @{shift @queue};
    syswrite $tap, $frame;
  }
}
