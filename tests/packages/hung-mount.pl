# Mounts a FUSE file system whose server never answers.
#
#   perl hung-mount.pl DIRECTORY killable|unkillable
#
# A process can be killed while its request waits in the kernel, but not after the server has read it.
use strict;
use warnings;

my ($directory, $mode) = @ARGV;

open(STDIN, '+<', '/dev/fuse') or die "/dev/fuse: $!";
system('mount', '-ic', '-t', 'fuse', '-o', 'fd=0,rootmode=40000,user_id=0,group_id=0,allow_other', 'hung', $directory) == 0
    or die "cannot mount $directory";

# Answer FUSE_INIT, with version 7.22 of the protocol.
sysread(STDIN, my $request, 1 << 20) or die "read: $!";
my $unique = unpack('x8 Q', $request);
syswrite(STDIN, pack('L l Q L L x12 L', 40, 0, $unique, 7, 22, 4096)) or die "write: $!";

if ($mode eq 'unkillable') {
    1 while sysread(STDIN, $request, 1 << 20);
}
sleep;
