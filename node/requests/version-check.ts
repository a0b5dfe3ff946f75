/** Refuses requests that are too old for this release, or too new for a member of an earlier one. */
import { decodeShared } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { findOperation, isRetired } from '../../protocol/schema/operations.js';
import { outdatedMemberError } from '../network/entry-versions.js';
import { NEWEST_ENTRY_VERSION } from '../raft/entry-batch.js';
import type { Replica } from '../replication/replicas/replica.js';

/** Returns an error if the operation is retired. Must not be called during apply: old logs contain such operations. */
export function checkRetired(number: number): ConcordError | undefined {
  const declared = findOperation(number);
  if (declared === undefined || !isRetired(declared.operation)) return undefined;
  const message = `${declared.name} is no longer served, and had no effect: send ${declared.operation.supersededBy} instead, or upgrade the client`;
  return new ConcordError('UNKNOWN_COMMAND', message);
}

/** Returns an error if the valid argument `body` has an option that a member of the Raft group does not know. */
export function checkArgumentVersion(
  replica: Pick<Replica, 'findOutdatedMember'>,
  number: number,
  body: Buffer,
): ConcordError | undefined {
  const { operation } = findOperation(number) ?? {};
  if (operation?.argumentSince === undefined || replica.findOutdatedMember(NEWEST_ENTRY_VERSION) === '')
    return undefined;
  const since = operation.argumentSince(operation.argument.check(decodeShared(body)));
  const outdated = since > operation.since ? replica.findOutdatedMember(since) : '';
  return outdated === '' ? undefined : outdatedMemberError(outdated, 'an option of this command');
}
