import type { BrokerPlace } from '../../dashboard/api/common.ts';

export function placesText(places: readonly BrokerPlace[]): string {
  return places.map(({ brokerName, isClosed }) => (isClosed ? `${brokerName} (closed)` : brokerName)).join(', ');
}
