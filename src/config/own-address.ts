interface AddressSettings {
  readonly host: string;
  readonly advertisedHost: string;
  readonly replicaId: number;
  readonly replicas: readonly { readonly replicaId: number; readonly host: string }[];
}

/** Whether this stands for every address of a machine: `::`, `0.0.0.0` and their other spellings. */
const isWildcard = (host: string): boolean => /^[0:.]+$/.test(host);

const hostInReplicas = ({ replicas, replicaId }: AddressSettings): string | undefined =>
  replicas.find((replica) => replica.replicaId === replicaId)?.host;

/** Host under which others reach this replica. */
export function advertisedHostOf(given: AddressSettings): string {
  return given.advertisedHost || hostInReplicas(given) || (isWildcard(given.host) ? '127.0.0.1' : given.host);
}

/** Warns if the advertised host leads other machines to themselves. Within one machine it works. */
export function addressWarnings(given: AddressSettings): string[] {
  const inReplicas = hostInReplicas(given);
  if (!isWildcard(given.advertisedHost || inReplicas || given.host)) return [];
  const setting = given.advertisedHost === '' && inReplicas !== undefined ? 'its host in replicas' : 'advertisedHost';
  const advertised = `it listens on ${given.host}, but advertises ${advertisedHostOf(given)}`;
  return [
    `other machines cannot reach this replica: ${advertised}; set ${setting} to the name or address of this machine`,
  ];
}
