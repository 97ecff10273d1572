import { Recording, SCRAPE_MS } from './recording.ts';
import type { Replica } from './replica.ts';
import { MINUTE, type Setting, Stage } from './stage.ts';

export interface Run extends Setting {
  readonly minutes: number;
}

/** Scrapes all replicas until the story has ended. Like Prometheus, it spreads the targets over the interval. */
export async function scrapeDuring(stage: Stage, recording: Recording, story: Promise<unknown>): Promise<void> {
  let hasEnded = false;
  story.then(() => {
    hasEnded = true;
  }, stage.fail);

  while (!hasEnded) {
    const targets = [...stage.replicas];
    for (const replica of targets) {
      const { machine, pod, target } = replica;
      const turn = stage.sleep(SCRAPE_MS / targets.length);
      const page = await Promise.race([replica.scrape(), turn.then(() => null)]);
      if (target !== 'unknown') recording.add(machine.name, pod, page);
      await turn;
    }
    recording.endRound();
  }
}

/** The scrapes of these replicas fail until `during` has ended. */
export async function unscraped(replicas: readonly Replica[], during: Promise<void>): Promise<void> {
  for (const replica of replicas) replica.target = 'unreachable';
  await during;
  for (const replica of replicas) replica.target = 'reachable';
}

/** Runs a cluster, and scrapes it between `begin` and `end`. */
export async function record(
  run: Run,
  begin: (stage: Stage) => Promise<void>,
  end: (stage: Stage) => Promise<void>,
): Promise<Recording> {
  const stage = new Stage(run);
  const recording = new Recording();
  await stage.play(async () => {
    await begin(stage);
    await scrapeDuring(stage, recording, stage.sleep(run.minutes * MINUTE + SCRAPE_MS / 2));
    await end(stage);
  });
  return recording;
}
