//! Configuration of a client metrics subscription.

keys! {
    CLIENT_METRICS

    Int "interval.ms" = "300000", Any, Medium, ClusterWide, Served,
        "Interval in ms at which matching clients push metrics, from 100 ms to one hour.";
    List "match" = "", ANY_LIST, Medium, ClusterWide, Served,
        "Selects the clients of this subscription: name=regex pairs on client id, software name, version and address.";
    List "metrics" = "", ANY_LIST, Medium, ClusterWide, Served,
        "Name prefixes of the metrics that clients push; * selects all metrics.";
}
