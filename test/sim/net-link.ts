/** Faults of the link from one machine to another. Each direction has its own. */
export interface LinkFaults {
  /** All packets are lost. TCP retransmits, so data arrives after the cut, unless the connection is reset. */
  cut: boolean;
  /** Mean of the added one-way delay, ms. */
  delayMs: number;
  /** Constant one-way delay of streams, ms. */
  distanceMs: number;
  /** Share of lost packets. In a stream, each loss delays all later data by a retransmission timeout. */
  lossRate: number;
  /** Share of datagrams that arrive twice. Streams are not affected. */
  duplicateRate: number;
}

const HEALTHY: Readonly<LinkFaults> = { cut: false, delayMs: 0, distanceMs: 0, lossRate: 0, duplicateRate: 0 };

/** All directed links between the machines of a world, by name. They are healthy at first. */
export class Links {
  readonly #faults = new Map<string, Map<string, LinkFaults>>();

  /** @returns the present faults of the link. Later changes show in the same object, so a connection asks once. */
  of(from: string, to: string): Readonly<LinkFaults> {
    return this.#of(from, to);
  }

  set(from: string, to: string, change: Partial<LinkFaults>): void {
    Object.assign(this.#of(from, to), change);
  }

  heal(): void {
    for (const links of this.#faults.values()) for (const link of links.values()) Object.assign(link, HEALTHY);
  }

  #of(from: string, to: string): LinkFaults {
    let links = this.#faults.get(from);
    if (links === undefined) {
      links = new Map();
      this.#faults.set(from, links);
    }
    let link = links.get(to);
    if (link === undefined) {
      link = { ...HEALTHY };
      links.set(to, link);
    }
    return link;
  }
}
