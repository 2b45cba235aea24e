#!/usr/bin/perl
# Passes one alert to Proxmox VE's notification system. quorate-notify@.service runs it.
#
# Standard input has a line with the severity, a line with the title, and then the text. They are only
# data for Quorate's templates. agent/src/host/notify.rs reads the output, which includes Proxmox VE's log.
use strict;
use warnings;

use Fcntl qw(:flock);

my $MAX_INPUT_BYTES = 16 * 1024;
my $PMXCFS_TIMEOUT_S = 3;
# Tests use another root directory.
my $root = $ENV{QUORATE_ROOT} // '';

$| = 1;

read(STDIN, my $input, $MAX_INPUT_BYTES) or die "the alert is empty\n";
utf8::decode($input);
my ($severity, $title, $text) = split(/\n/, $input, 3);

# Named templates came with pve-manager 8.2.3. Before that, notify() took the text of a template.
if (!-e "$root/usr/share/pve-manager/templates/default/test-subject.txt.hbs") {
    print "quorate: unsupported\n";
    exit 0;
}

# A process that waits for /etc/pve can survive SIGKILL. It keeps the lock, so no others pile up.
open(my $lock, '>', "$root/run/quorate/notify.lock") or die "cannot open the lock file: $!\n";
flock($lock, LOCK_EX | LOCK_NB) or die "an earlier notification is still running\n";

require PVE::INotify;
require PVE::Notify;

# SIGALRM ends the process.
alarm($PMXCFS_TIMEOUT_S);
my $config = PVE::Notify::read_config();
alarm(0);

my $data = { title => $title, text => $text };
my $fields = { type => 'quorate', hostname => PVE::INotify::nodename() };
PVE::Notify::notify($severity, 'quorate', $data, $fields, $config);
print "quorate: finished\n";
