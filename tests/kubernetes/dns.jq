# Turns a watch of EndpointSlices into one line for each event: the whole hosts file, joined by semicolons.
def entries:
    "\(.metadata.labels["kubernetes.io/service-name"]).\(.metadata.namespace).svc.cluster.local" as $service
    | .endpoints[]?
    | select(.conditions.ready != false)
    | "\(.addresses[0]) \(if .hostname then "\(.hostname).\($service) " else "" end)\($service)";

foreach inputs as $event (
    {};
    .[$event.object.metadata.uid] = [$event | select(.type != "DELETED") | .object | entries];
    [.[][]] | join(";")
)
