/** What is under way in a group, in words: members that come and go, and replicas that are being filled. */

import type { GroupState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';

/** `n4 catching up (83%), n2 leaving`, `n3 resyncing`; '' for nothing. `leader`: as its leader tells, if there is one. */
export function underWay(
  replicas: readonly { readonly id: string; readonly state: GroupState }[],
  leader: GroupState | undefined,
): string {
  const refilled = replicas.filter(({ state }) => state.repairing).map(({ id }) => `${id} resyncing`);
  const installing = replicas.filter(({ state }) => state.installing).map(({ id }) => `${id} receiving a snapshot`);
  const stopped = replicas.filter(({ state }) => state.stopped !== undefined).map(({ id }) => `${id} is stopped`);
  return [...(leader === undefined ? [] : changes(leader)), ...installing, ...refilled, ...stopped].join(', ');
}

function changes({ aim, voters, match, commit }: GroupState): string[] {
  if (aim === null) return [];
  const coming = aim.filter((id) => !voters.includes(id));
  const going = voters.filter((id) => !aim.includes(id));
  // The step between both sets, or one that concerns learners only.
  if (coming.length + going.length === 0) return ['membership changing'];
  // It may have entries already that are not committed yet.
  const caughtUp = (id: string) =>
    commit === 0 ? 100 : Math.floor((100 * Math.min(ownValue(match, id) ?? 0, commit)) / commit);
  return [...coming.map((id) => `${id} catching up (${caughtUp(id)}%)`), ...going.map((id) => `${id} leaving`)];
}
