/** The `lost` command, which lists the files that no node has, and gives them up. */
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandCall, runWithReceipt } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { findUncheckedMembers } from '../../../health/file-copies.js';
import { fetchSettledStatus } from '../../../health/settled-status.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';

const CONCURRENT_REMOVALS_MAX = 64;

interface LostFile {
  readonly path: string;
  readonly version: number;
  readonly size: number;
  readonly sha256: string;
}

export const LOST_FILE_COMMANDS = {
  lost: defineCommand({
    section: 'files',
    arguments: [
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply (default: only list the files)',
        optional: true,
        choices: { remove: { help: 'give up the lost files: delete them, as `rm` does', effect: 'destroys' } },
      },
    ],
    effect: 'reads',
    returns: '[{path, version, size, sha256}]',
    help: 'list the files of which no node has a copy',
    details:
      'A file is lost if no member has the complete contents of its newest version. A file whose only copy is on a member that is down is not lost: `health` names that member. To get a lost file back, `put` it again, or `revert` it to an earlier version. `lost remove` returns the files that it has deleted, and skips any that change while it runs. It deletes nothing while a member is down or cannot read its disk.\n`size`: the file size in bytes.',
    examples: ['lost', 'lost remove --yes'],
    format: 'rows',
    async run({ arguments: { action } }, call) {
      const { entry: lost, toOutcome } = await listLostFiles(call);
      if (action === undefined || lost.length === 0) return toOutcome(lost);
      await requireAllChecked(call);
      const removed = await removeFiles(lost, call);
      const note = advice`deleted ${pluralize(removed.length, 'lost file')}; for 24 hours, ${suggest('versions <path>')} lists the earlier versions that \`revert\` can restore`;
      return { ...toOutcome(removed), notes: [note] };
    },
    describeLoss: async (_, call) => `it deletes ${pluralize((await listLostFiles(call)).entry.length, 'lost file')}`,
    screenResult: (rows) => rows.map(({ sha256: _, ...row }) => row),
  }),
} as const;

function listLostFiles(call: CommandCall) {
  return runWithReceipt(call, async (options, { files }) => {
    const rows: LostFile[] = [];
    for await (const { path, version, size, sha256, on } of files.list('', options))
      if (on.length === 0 && size > 0) rows.push({ path, version, size, sha256 });
    return rows;
  });
}

/** A node reports a new copy only after a moment, so one that is down or has just started may have a lost file. */
async function requireAllChecked(call: CommandCall): Promise<void> {
  const nodes = findUncheckedMembers(await fetchSettledStatus(call));
  if (nodes.length === 0) return;
  const text = advice`nothing was deleted, because ${formatList(nodes)} may still have some of the files. Fix the problems that ${suggest('health')} reports for a node, or remove the node, and retry`;
  throw new AdviceError('WRONG_STATE', text, { details: { nodes } });
}

async function removeFiles(lost: readonly LostFile[], call: CommandCall): Promise<LostFile[]> {
  const { files } = await call.cluster();
  const remove = async (file: LostFile) => {
    try {
      await files.remove(file.path, { ...call.callOptions(call.node), ifVersion: file.version });
      return [file];
    } catch (error) {
      if (error instanceof ConcordError && ['CONFLICT', 'NO_SUCH_FILE'].includes(error.code)) return [];
      throw error;
    }
  };
  const removed: LostFile[] = [];
  for (let at = 0; at < lost.length; at += CONCURRENT_REMOVALS_MAX)
    removed.push(...(await Promise.all(lost.slice(at, at + CONCURRENT_REMOVALS_MAX).map(remove))).flat());
  return removed;
}
