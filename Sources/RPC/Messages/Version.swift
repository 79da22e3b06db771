/// Versions as clients and operators see them.
package enum Version {
  /// The version of Needletail's server and tools.
  package static let program = "0.8.0"
  /// The newest etcd release whose client API the server serves. With `RejectOldCluster`, etcd's Go client accepts only
  /// its own minor release and the one before.
  package static let compatible = "3.7.1"
  /// The cluster version as a metric label.
  package static let clusterLabel = "3.7"
  /// `compatible` as a cluster version, and as a storage version.
  package static let cluster = clusterLabel + ".0"
  /// The body of `/version`.
  package static let page = #"{"etcdserver":"\#(compatible)","etcdcluster":"\#(cluster)","storage":"\#(cluster)"}"#
  /// The release whose command line client, `etcdctl`, needletailctl follows.
  package static let tool = "3.4"
}
