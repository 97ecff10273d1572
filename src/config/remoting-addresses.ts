/** Stands for the name of a broker group in an address of the setting remotingAddresses. */
const PLACEHOLDER = '{group}';

const ENTRY =
  /([\w.-]+=)?(\[[\da-f:.]+\]|([\w.-]|\{group\})+):(6553[0-5]|655[0-2]\d|65[0-4]\d\d|6[0-4]\d{3}|[1-5]\d{4}|[1-9]\d{0,3})/
    .source;
export const REMOTING_ADDRESSES: RegExp = new RegExp(`^$|^${ENTRY}( ?[, ] ?${ENTRY})*$`, 'i');

/**
 * The address that the setting remotingAddresses gives to a broker group. An address without a group and without the
 * placeholder is only for the broker's own group: requests that name no group would go to the wrong one.
 * @returns undefined if it gives none
 */
export function remotingAddressOf(setting: string, brokerName: string, ownBrokerName: string): string | undefined {
  const entries = setting.split(/[\s,]+/).filter((entry) => entry !== '');
  const named = entries.find((entry) => entry.startsWith(`${brokerName}=`))?.slice(brokerName.length + 1);
  const unnamed = entries.find(
    (entry) => !entry.includes('=') && (brokerName === ownBrokerName || entry.includes(PLACEHOLDER)),
  );
  return (named ?? unnamed)?.replaceAll(PLACEHOLDER, brokerName);
}
