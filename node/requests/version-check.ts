/** Keeps commands that a member of an earlier release would apply differently out of the log. */
import { decode } from '../../protocol/encoding/codec.js';
import type { ConcordError } from '../../protocol/errors.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { outdatedMemberError } from '../network/entry-versions.js';
import { NEWEST_ENTRY_VERSION } from '../raft/entry-batch.js';
import type { Replica } from '../replicas/replica.js';

/** Returns an error if the valid argument `body` has an option that a member of the Raft group does not know. */
export function checkArgumentVersion(
  replica: Pick<Replica, 'findOutdatedMember'>,
  number: number,
  body: Buffer,
): ConcordError | undefined {
  const { operation } = findOperation(number) ?? {};
  if (operation?.argumentSince === undefined || replica.findOutdatedMember(NEWEST_ENTRY_VERSION) === '')
    return undefined;
  const since = operation.argumentSince(operation.argument.check(decode(body)));
  const outdated = since > operation.since ? replica.findOutdatedMember(since) : '';
  return outdated === '' ? undefined : outdatedMemberError(outdated, 'an option of this command');
}
