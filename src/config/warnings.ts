interface Settings {
  readonly port: number;
  readonly replicaId: number;
  readonly replicas: readonly { readonly replicaId: number; readonly port: number }[];
  readonly retentionBytes: number;
  readonly segmentBytes: number;
  readonly advertisedIp: string;
  readonly discoveryAddress: string;
}

/** Warns of settings that are allowed together, but rarely meant. */
export function mismatchWarnings(settings: Settings): string[] {
  const { port, replicaId, replicas, retentionBytes, segmentBytes, advertisedIp, discoveryAddress } = settings;
  const warnings: string[] = [];
  const listed = replicas.find((replica) => replica.replicaId === replicaId)?.port ?? port;
  if (listed !== port)
    warnings.push(
      `port is ${port}, but replicas has port ${listed} for this replica (${replicaId}), and the others connect there; make them equal, unless the ports are forwarded`,
    );
  warnings.push(...retentionWarnings(retentionBytes, segmentBytes));
  if (discoveryAddress !== '' && advertisedIp === '')
    warnings.push('discoveryAddress has no effect without advertisedIp: set that to the IP address of this replica');
  return warnings;
}

/** @param segmentBytes 0: not known yet */
export function retentionWarnings(retentionBytes: number, segmentBytes: number): string[] {
  if (retentionBytes === 0 || retentionBytes >= segmentBytes) return [];
  return [
    `retentionBytes (${retentionBytes} bytes) is less than segmentBytes (${segmentBytes}): the log still grows to one segment, and each segment is deleted as soon as it is full, consumed or not; use several segments, with a unit like 100GiB`,
  ];
}
