/** Checks that the event log keeps what it has shown, and records each outage that the simulator knows of. */
import type { LoggedEvent } from '../../../tui/screen/state/screen-state.js';
import type { Claim, SettledStep } from './claims.js';
import { findSides, lostGroups } from './ground-truth.js';

const LOSS = /^no quorum for/;
const RECOVERY = /available again after an outage of/;
/** What an event records for good, even while it still gains detail. */
const FACTS = [LOSS, RECOVERY, /all \d+ groups/, /have no quorum/, /was \w+/, /is (unreachable|isolated)/, /groups?\b/];

/** Compares each version of the event log with the previous one. */
export class EventHistory {
  readonly #claims: Claim[] = [];
  #latest: readonly LoggedEvent[] = [];
  #settled: readonly LoggedEvent[] = [];

  observe(feed: readonly LoggedEvent[]): void {
    if (feed === this.#latest) return;
    for (const [index, { text }] of this.#latest.entries()) {
      const next = feed[index]?.text ?? '';
      const isKept = FACTS.every((fact) => next.includes(fact.exec(text)?.[0].replace(/^groups$/, 'group') ?? ''));
      if (!isKept) this.#claims.push(['reworded event', next, text]);
    }
    this.#latest = feed;
  }

  /** Returns the claims since the previous step. The events of earlier steps must not have changed at all. */
  takeClaims({ state: { feed } }: SettledStep): Claim[] {
    const past = this.#settled.map((event, index): Claim => ['past event', feed[index]?.text, event.text]);
    this.#settled = feed;
    return [...this.#claims.splice(0), ...past];
  }
}

export function* outageClaims(step: SettledStep): Generator<Claim> {
  const { state, startedAt, history } = step;
  const previous = history.at(-1) ?? step;
  const [before, now] = [lostGroups(previous), lostGroups(step)];
  const events = state.feed.filter(({ at }) => at >= startedAt);
  const has = (pattern: RegExp) => events.some(({ text }) => pattern.test(text));
  const subject = `events ${JSON.stringify(events.map(({ text }) => text))}`;
  if (now.some((id) => !before.includes(id))) {
    const last = events.findLast(({ text }) => LOSS.test(text));
    yield [`${subject}, groups without a quorum`, now.filter((id) => last?.extent?.includes(id)), now];
  }
  if (before.length + now.length === 0) yield [`${subject}, outage`, has(LOSS), false];
  if (before.some((id) => !now.includes(id))) {
    const durations = events.flatMap(({ text }) => /an outage of (.*)/.exec(text)?.[1] ?? []);
    // The outage has lasted for most of the previous step.
    yield [`${subject}, recovery`, durations.some((text) => !/^[0-2](\.\d)?s$/.test(text)), true];
  }
  const last = state.feed.findLast(({ text }) => LOSS.test(text) || RECOVERY.test(text));
  if (now.length === 0) yield [`${subject}, unended outage`, LOSS.test(last?.text ?? ''), false];
  if (findSides(step).length > findSides(previous).length)
    yield [`${subject}, partition`, has(/split|isolated|is back/), true];
}
