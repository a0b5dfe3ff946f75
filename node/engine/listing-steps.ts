/**
 * Divides a listing that must examine many names into steps, between which the node handles other work. The position
 * stays in the node: clients take an empty page as the end, and the name there may be one that the user must not see.
 */
import { RULES_V5 } from './rules.js';
import { type Instant, type Outcome, rejection } from './service.js';

/** A fenced read is one log entry, and so one step. This many keys fit into a shard whose limits are not scaled. */
const FENCED_NAMES_MAX = 250_000;

const UNFINISHED = rejection(
  'TOO_BIG',
  `a listing with a fencing token can examine at most ${FENCED_NAMES_MAX} names: list without the token`,
);

/**
 * Examines up to `names_max` further names, and returns the outcome once it is known. Log entries and checkpoints can
 * change the tables between two steps, so a step must not leave a scan open.
 */
type ListingStep<B extends Buffer> = (names_max: number, now: Instant) => Outcome<B> | undefined;

export function listInSteps<B extends Buffer>(now: Instant, namesPerStep: number, step: ListingStep<B>): Outcome<B> {
  if (isFencedRead(now))
    return step(now.rulesVersion >= RULES_V5 ? FENCED_NAMES_MAX : Number.POSITIVE_INFINITY, now) ?? UNFINISHED;
  const resume = (later: Instant): Outcome<B> => step(namesPerStep, later) ?? { ...UNFINISHED, resume };
  return resume(now);
}

/** True for a fenced read, which runs as a log entry, so its response must not depend on replica-local data. */
export function isFencedRead(now: Instant): boolean {
  return 'index' in now;
}
