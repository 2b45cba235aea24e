use anstream::adapter::strip_str;
use expect_test::expect;
use proto::v1::{self, EchoResult};

/// Builds a healthy storage network, in which each node tests its next two and the server.
pub(super) fn measured(nodes: usize) -> v1::GetNetworkResponse {
    let mut response = v1::GetNetworkResponse::default();
    let mut paths = Vec::new();
    for own in 1..=nodes {
        response.nodes.push(v1::NetworkNode {
            node: format!("pve-{own:02}"),
            is_current: true,
            ..v1::NetworkNode::default()
        });

        for host in [own % nodes + 1, (own + 1) % nodes + 1, 200] {
            paths.push(v1::EchoPath {
                node: format!("pve-{own:02}"),
                peer: (host != 200).then(|| format!("pve-{host:02}")),
                source: format!("10.40.0.{own}"),
                destination: format!("10.40.0.{host}"),
                result: EchoResult::Passed.into(),
                is_filtered: false,
                loss_permille: Some(0),
                latency_us: Some(if host == 200 { 310 } else { 120 }),
                largest_bytes: Some(9_000),
                full_bytes: 9_000,
            });
        }
    }

    response.measured.push(v1::MeasuredNetwork {
        name: "storage nas".to_owned(),
        subnet: Some("10.40.0.0/24".to_owned()),
        purposes: Vec::new(),
        paths,
    });
    response
}

/// Returns the tables after the first line.
fn tables(response: &v1::GetNetworkResponse) -> String {
    let text = strip_str(&super::render_networks(response, Some(80))).to_string();
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    text.split_once("\n\n").unwrap().1.to_owned()
}

fn silence(path: &mut v1::EchoPath, result: EchoResult) {
    path.set_result(result);
    (path.loss_permille, path.latency_us, path.largest_bytes) = (None, None, None);
}

fn add_faults(response: &mut v1::GetNetworkResponse) {
    let paths = &mut response.measured[0].paths;
    paths[0].set_result(EchoResult::Lossy);
    paths[0].loss_permille = Some(325);
    paths[2].set_result(EchoResult::SmallOnly);
    paths[2].largest_bytes = Some(1_500);
    silence(&mut paths[3], EchoResult::Lost);
}

#[test]
fn healthy_network_is_one_row_at_any_size() {
    expect![[r#"
        Echo tests
          Network                      Worst loss  Round trip     Largest packet
          Storage nas in 10.40.0.0/24  0%          0.12..0.31 ms  9000 B
    "#]]
    .assert_eq(&tables(&measured(3)));
    assert_eq!(tables(&measured(32)), tables(&measured(3)));
}

#[test]
fn unmeasured_addresses_are_named_without_a_matrix() {
    let mut response = measured(32);
    for path in &mut response.measured[0].paths {
        silence(path, EchoResult::Unspecified);
        path.is_filtered = path.peer.is_some();
    }
    expect![[r#"
        Echo tests
          Network                      Worst loss  Round trip  Largest packet
          Storage nas in 10.40.0.0/24  -           -           -
          - no answer from 10.40.0.200: not measured, it never answered
          - no answer from 10.40.0.1..9, 10.40.0.10..32: not measured, a firewall drops
            the tests
    "#]]
    .assert_eq(&tables(&response));
}

#[test]
fn fault_opens_the_matrix() {
    let mut response = measured(3);
    add_faults(&mut response);
    expect![[r#"
        Echo tests
          Network                      Worst loss  Round trip     Largest packet
          Storage nas in 10.40.0.0/24  x 100%      0.12..0.31 ms  x 1500..9000 B

        Storage nas in 10.40.0.0/24: each path
          From    pve-01   pve-02        pve-03       10.40.0.200
          pve-01           ! 32.5% lost  0.12 ms      x max 1500 of 9000 B
          pve-02  0.12 ms                x no answer  0.31 ms
          pve-03  0.12 ms  0.12 ms                    0.31 ms
          - no answer from 10.40.0.3 to pve-02
    "#]]
    .assert_eq(&tables(&response));
}

#[test]
fn large_matrix_has_no_empty_columns() {
    let mut response = measured(32);
    add_faults(&mut response);

    let text = tables(&response);
    assert_eq!(text.matches("From").count(), 1, "{text}");
    expect![[r#"
        Echo tests
          Network                      Worst loss  Round trip     Largest packet
          Storage nas in 10.40.0.0/24  x 100%      0.12..0.31 ms  x 1500..9000 B

        Storage nas in 10.40.0.0/24: each path
          From    To                    10.40.0.200
          pve-01  ! pve-02: 32.5% lost  x max 1500 of 9000 B
                  pve-03: 0.12 ms
          pve-02  x pve-03: no answer   0.31 ms
                  pve-04: 0.12 ms
          - no answer from 10.40.0.3 to pve-02
          - no test of the 30 other nodes fails
    "#]]
    .assert_eq(&text);
}

#[test]
fn one_node_always_gets_the_matrix() {
    let mut response = measured(3);
    response.nodes.truncate(1);
    expect![[r#"
        Echo tests
          Network                      Worst loss  Round trip     Largest packet
          Storage nas in 10.40.0.0/24  0%          0.12..0.31 ms  9000 B

        Storage nas in 10.40.0.0/24: each path
          From    pve-01   pve-02   pve-03   10.40.0.200
          pve-01           0.12 ms  0.12 ms  0.31 ms
          pve-02  0.12 ms           0.12 ms  0.31 ms
          pve-03  0.12 ms  0.12 ms           0.31 ms
    "#]]
    .assert_eq(&tables(&response));
}
