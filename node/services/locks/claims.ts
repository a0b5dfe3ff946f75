/** The waits and holds of sessions at locks, for revocation. `lock.news` needs no permission, so it has no claim. */
import { writes } from '../../../protocol/rights.js';
import type { HoldClaim, WaitClaim } from '../claims.js';
import type { Ending } from './ending.js';
import type { LockState } from './state.js';

export function* lockWaits(sessions: ReadonlySet<number>, state: LockState): Iterable<WaitClaim> {
  for (const session of sessions)
    for (const { lane, items } of state.requestsOf(session))
      for (const { lock } of items) yield { session, lane, need: writes('lock', lock.name) };
}

export function* lockHolds(sessions: ReadonlySet<number>, state: LockState, ending: Ending): Iterable<HoldClaim> {
  for (const session of sessions)
    for (const owner of state.ownersOf(session))
      for (const hold of state.holdsOf(owner))
        yield {
          session,
          need: writes('lock', hold.lock.name),
          end: (at, effects) => ending.forbid(hold, { at, effects }),
        };
}
