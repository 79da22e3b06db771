/// Versions as clients and operators see them.
package enum Version {
  /// The version of Needletail's server and tools.
  package static let program = "0.8.0"
  /// The etcd release whose client-visible behaviour the server follows. kubeadm requires 3.5.24. From 3.5.13 on,
  /// kube-apiserver trusts that watch progress never overtakes an event, which the simulator checks.
  package static let compatible = "3.5.30"
  /// `compatible` as a cluster version.
  package static let cluster = "3.5.0"
  /// The cluster version as a metric label.
  package static let clusterLabel = "3.5"
  /// The release whose command line client, `etcdctl`, needletailctl follows.
  package static let tool = "3.4"
}
