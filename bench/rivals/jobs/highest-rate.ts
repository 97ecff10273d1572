const FIRST_RATE = 4000;
const LOWEST_RATE = 100;
const PRECISION = 1.1;

/**
 * Doubles or halves the rate until the verdict changes, and then bisects.
 * @returns a rate that held, within 10% of one that did not; 0 if none held
 */
export async function highestRate(holds: (rate: number) => Promise<boolean>): Promise<number> {
  let held = 0;
  let failed = Number.POSITIVE_INFINITY;
  for (let rate = FIRST_RATE; rate >= LOWEST_RATE && failed > held * PRECISION;) {
    const isRising = failed === Number.POSITIVE_INFINITY;
    // One stall of the machine must not end the rise.
    if ((await holds(rate)) || (isRising && (await holds(rate)))) held = rate;
    else failed = rate;
    rate = Math.round(held === 0 ? failed / 2 : Math.min(2 * held, Math.sqrt(held * failed)));
  }
  return held;
}
