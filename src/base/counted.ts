/** "1 job", "6,000 jobs". A verb may follow the noun: `counted(count, 'job waits', 'jobs wait')`. */
export const counted = (count: number, one: string, many = `${one}s`): string =>
  `${count.toLocaleString('en-US')} ${count === 1 ? one : many}`;
