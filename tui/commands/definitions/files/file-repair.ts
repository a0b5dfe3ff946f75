/** CLI commands that check and repair the files on nodes' disks, and `rot`, which corrupts a file to test them. */
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandCall, type CommandOutcome, outcomeOf, requireNode } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { isStoppedOrPaused } from '../../../health/cluster-status.js';
import { compareNames, formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';

const PATH_ARGUMENT = {
  name: 'path',
  kind: 'file',
  help: 'check only this file (default: all files)',
  optional: true,
} as const;

const RESULT_FIELDS_HELP =
  '\n`checked`: the number of file chunks checked.\n`bad`: the number of missing or corrupt chunks.\n`repaired`: the number of chunks restored from another node.\n`bytes`: the number of bytes checked.';
const CHECK_FAILURE_HELP = 'a chunk is still missing or corrupt, or a node could not be reached';
const CHECK_RESULT_SHAPE = '[{node, checked, bad, repaired, bytes}]';

interface FileCheckProgress {
  readonly checked: number;
  readonly bad: number;
  readonly repaired: number;
  readonly bytes: number;
  readonly done: boolean;
}

export const FILE_REPAIR_COMMANDS = {
  verify: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT],
    effect: 'reads',
    returns: CHECK_RESULT_SHAPE,
    failsIf: CHECK_FAILURE_HELP,
    help: 'check the stored files on every node for corruption',
    details: `Reports problems without repairing them.${RESULT_FIELDS_HELP}`,
    examples: ['verify', 'verify docs/notes.txt @n2'],
    format: 'rows',
    run: ({ arguments: { path } }, call) => runFileCheck('verify', { path: path ?? '' }, call),
  }),
  repair: defineCommand({
    section: 'files',
    arguments: [PATH_ARGUMENT],
    effect: 'changes',
    returns: CHECK_RESULT_SHAPE,
    failsIf: CHECK_FAILURE_HELP,
    help: 'check files and restore corrupt chunks from other nodes',
    details: `Nodes also repair automatically: immediately when they read a corrupt chunk, and gradually for all other chunks.${RESULT_FIELDS_HELP}`,
    examples: ['repair', 'repair docs/notes.txt'],
    format: 'rows',
    run: ({ arguments: { path } }, call) => runFileCheck('repair', { path: path ?? '' }, call),
  }),
  scrub: defineCommand({
    section: 'files',
    arguments: [
      {
        name: 'how',
        kind: 'choice',
        help: 'how thoroughly to check the stored files (default: deep)',
        optional: true,
        choices: {
          light: { help: 'check only that every file chunk is present, without reading it', effect: 'changes' },
          deep: { help: 'read every file chunk and check it for corruption', effect: 'changes' },
        },
      },
    ],
    effect: 'changes',
    returns: CHECK_RESULT_SHAPE,
    failsIf: CHECK_FAILURE_HELP,
    help: 'scan all files on every node and repair them',
    details: RESULT_FIELDS_HELP.trimStart(),
    examples: ['scrub', 'scrub light @n2'],
    format: 'rows',
    run: ({ arguments: { how } }, call) => runFileCheck('scrub', { deep: how !== 'light' }, call),
  }),
  rot: defineCommand({
    section: 'nodes',
    arguments: [
      { name: 'node', kind: 'node', help: 'the node on whose disk to corrupt the file' },
      { name: 'path', kind: 'file', help: 'the path of the file in the cluster' },
    ],
    effect: 'changes',
    returns: '{node, path, offset, before, after}',
    help: "simulate bit rot: flip a bit of a file on one node's disk",
    details:
      "Reads from that node still return the correct bytes, and the node repairs its copy. Requires nodes started with --faults.\n`offset`: the position of the changed byte in the node's storage file.\n`before`, `after`: the value of that byte before and after the bit was flipped.",
    examples: ['rot n2 docs/notes.txt'],
    format: 'record',
    run: ({ arguments: { node, path } }, call) => injectBitRot(node, path, call),
    successText: ({ path, node }) => `flipped a bit of ${path} on the disk of ${node}`,
  }),
} as const;

async function runFileCheck(command: string, argument: object, call: CommandCall): Promise<CommandOutcome<object[]>> {
  const cluster = await call.cluster();
  const nodes =
    call.namedNode === undefined ? cluster.members.map(({ id }) => id).sort(compareNames) : [call.namedNode];
  const progressByNode = new Map<string, FileCheckProgress>();
  const reportProgress = () => {
    const sum = (select: (progress: FileCheckProgress) => number) =>
      [...progressByNode.values()].reduce((total, progress) => total + select(progress), 0);
    call.updateMeter(`${sum(({ checked }) => checked)} chunks, ${formatSize(sum(({ bytes }) => bytes))}`);
  };
  // Skip only nodes that the supervisor knows are stopped. Any other node's connection may still be opening.
  const localNodes = (await call.supervisor())?.nodes ?? [];
  const stopped = new Set(localNodes.filter(isStoppedOrPaused).map(({ id }) => id));
  try {
    await Promise.all(
      nodes.map(async (node) => {
        if (call.namedNode === undefined && stopped.has(node)) return;
        try {
          do {
            const { value } = await cluster.admin(command, argument, call.callOptions(node));
            progressByNode.set(node, value as FileCheckProgress);
            reportProgress();
          } while (progressByNode.get(node)?.done !== true);
        } catch (error) {
          // If one node becomes unreachable, still report the results of the other nodes.
          if (call.namedNode !== undefined || !isNodeUnreachable(error)) throw error;
          progressByNode.delete(node);
        }
      }),
    );
  } finally {
    call.updateMeter('');
  }
  const rows = nodes.map((node) => {
    // Null counts mean that the node could not be reached.
    const { checked = null, bad = null, repaired = null, bytes = null } = progressByNode.get(node) ?? {};
    return { node, checked, bad, repaired, bytes };
  });
  const unreachable = nodes.filter((node) => !progressByNode.has(node));
  const isHealthy =
    unreachable.length === 0 && [...progressByNode.values()].every(({ bad, repaired }) => bad <= repaired);
  return {
    result: rows,
    ...(isHealthy ? {} : { unwell: true }),
    ...(unreachable.length === 0
      ? {}
      : { notes: [`${formatList(unreachable)} could not be reached: the files there were not checked`] }),
  };
}

export function isNodeUnreachable(error: unknown): boolean {
  return error instanceof ConcordError && ['UNREACHABLE', 'STOPPING', 'TIMEOUT', 'DEADLINE'].includes(error.code);
}

async function injectBitRot(node: string, path: string, call: CommandCall) {
  const cluster = await call.cluster();
  requireNode(node, cluster.members);
  const { value } = await cluster.admin('locate', { path }, call.callOptions(node));
  const location = value as { readonly file: string; readonly offset: number; readonly bytes: number };
  const offset = location.offset + Math.floor(location.bytes / 2);
  const receipt = await cluster.admin('flip', { file: location.file, offset, bit: 0 }, call.callOptions(node));
  const { before, after } = receipt.value as { readonly before: number; readonly after: number };
  return outcomeOf(receipt, { node, path, offset, before, after });
}
