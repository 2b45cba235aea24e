# Folds the output of `journalctl -r -o json`. Of each run of lines that differ only in their numbers,
# it prints the last line, and the first with a count. `facts::parse::past` reads the result.
use strict;

my ($MAX_SECONDS, $MAX_RUNS, $PAUSE_US) = (35, 15_000, 300e6);
# The most runs of one shape in a boot. All older lines of that shape are one more run.
my ($MAX_OF_A_SHAPE, $MAX_OF_A_CHANGE) = (50, 2_000);
# These lines change a state, so each one counts.
my $CHANGE = join '|', 'A new membership', 'primary component', 'by sysadmin', 'Stopping corosync',
    '[Ll]ink(: \d+)? is ([Uu]p|[Dd]own)', 'node (lost|has) quorum', '(lost|acquired|agent) lock',
    'watchdog (active|closed|is about|was updated)', 'recover service';
my @SENDER = qw(_BOOT_ID _UID _TRANSPORT _SYSTEMD_UNIT _KERNEL_DEVICE SYSLOG_FACILITY SYSLOG_IDENTIFIER PRIORITY);

my (%open, %runs, $all_runs, $cut);

sub print_run {
    my ($run) = @_;
    print $run->{last_line};
    return if !$run->{earlier};
    print $run->{first_line};
    printf "fold %s %d %d\n", $run->{cursor}, $run->{earlier}, ($run->{last} - $run->{first}) / 1e3;
}

while (my $line = <STDIN>) {
    my %field = $line =~ /"(\w+)":(?|"((?:[^"\\]++|\\.)*+)"|(\[[\d,]*\]))/g;
    my $time = $field{__REALTIME_TIMESTAMP};
    my $is_change = $field{MESSAGE} =~ /$CHANGE/o;
    # Names such as eno1 and dm-3 stay apart.
    my $shape = join "\n", @field{@SENDER}, $field{MESSAGE} =~ s/(?<!dm-)\b(?:\d\w*|[\da-f]+)\b//gir;

    my $run = $open{$shape};
    my $is_full = $runs{$shape} > ($is_change ? $MAX_OF_A_CHANGE : $MAX_OF_A_SHAPE);
    $cut ||= $time if $is_full && $is_change;
    if ($run && ($is_full || !$is_change && $run->{first} - $time <= $PAUSE_US)) {
        @$run{qw(first first_line cursor)} = ($time, $line, $field{__CURSOR});
        $run->{earlier}++;
    } else {
        print_run($run) if $run;
        $open{$shape} = { first => $time, last => $time, last_line => $line };
        $runs{$shape}++;
        $all_runs++;
    }

    if ($all_runs >= $MAX_RUNS || time - $^T > $MAX_SECONDS) {
        $cut ||= $time;
        last;
    }
}

print_run($_) for values %open;
printf "cut %d\n", $cut / 1e6 if $cut;
