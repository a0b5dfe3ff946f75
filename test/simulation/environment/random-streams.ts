/** Gives each component of a simulation its own random stream, so that one component's draws do not shift another's. */
import { createHash } from 'node:crypto';
import type { Random } from '../../../protocol/platform/env.js';
import { seededRandom } from './time.js';

/** Changes what every seed does, to reveal tests that pass only by luck. */
export const UNUSED_DRAWS = parseUnusedDraws(process.env['SIMULATOR_UNUSED_DRAWS']);

export function parseUnusedDraws(text = ''): number {
  if (!/^\d{0,6}$/.test(text))
    throw new RangeError(`SIMULATOR_UNUSED_DRAWS must be an integer from 0 to 999999, got "${text}"`);
  return Number(text);
}

export function createStream(seed: number, unusedDraws = UNUSED_DRAWS): Random {
  const random = seededRandom(seed);
  for (let i = 0; i < unusedDraws; i++) random.uint32();
  return random;
}

export class RandomStreams {
  readonly #seed: number;
  readonly #streamByName = new Map<string, Random>();

  constructor(seed: number) {
    this.#seed = seed;
  }

  /** A stream depends only on the seed and its name. A later call continues it, as a restarted node requires. */
  get(name: string): Random {
    const stream =
      this.#streamByName.get(name) ??
      createStream(createHash('sha256').update(`${this.#seed} ${name}`).digest().readUInt32BE());
    this.#streamByName.set(name, stream);
    return stream;
  }
}
