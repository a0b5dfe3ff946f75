/** CLI commands that control the interactive session itself: `use`, `focus`, `save`, `help` and `exit`. */
import { Readable } from 'node:stream';
import { requireNode, resolveGroup, resolveGroupOrFocus } from '../../connection/command-call.js';
import { AUTO_SELECTION } from '../../connection/selection.js';
import { formatSize } from '../../format/format.js';
import { resolveDestination } from '../../platform/local-file.js';
import { RECORDING_FILE, savePrivateFile } from '../../platform/private-file.js';
import { formatPath } from '../../syntax/path-text.js';
import { defineCommand } from './define-command.js';

export const INTERACTIVE_COMMANDS = {
  use: defineCommand({
    section: 'terminal',
    arguments: [
      {
        name: 'node',
        kind: 'node',
        help: 'the ID of the node to send commands to, `leader` for the node that leads now, or `auto` to send writes to the leader and other requests to any node',
        keywords: ['auto'],
      },
    ],
    effect: 'none',
    changesOnlyView: true,
    returns: '{node}',
    help: 'select the node that receives your commands',
    details:
      'With `auto`, the default, writes go to the leader and other requests go to any node. To select a node for a single command, add @node to it.',
    examples: ['use n2', 'use auto'],
    format: 'record',
    async run({ arguments: { node } }, call) {
      if (node !== AUTO_SELECTION) requireNode(node, (await call.cluster()).members);
      call.view.select({ use: node });
      return { result: { node } };
    },
    describeSessionEffect: () =>
      'the selection ends with its session. To send one command to a node, add @<node> to it',
    successText: ({ node }) =>
      node === AUTO_SELECTION ? 'commands now go to the current leader' : `commands now go to ${node}`,
  }),
  focus: defineCommand({
    section: 'terminal',
    arguments: [
      {
        name: 'group',
        kind: 'group',
        help: 'the Raft group to select: `c` (the coordination group), a shard such as `s0`, a queue name (selects its shard), or `auto`',
        keywords: ['auto'],
      },
    ],
    effect: 'none',
    changesOnlyView: true,
    returns: '{group}',
    help: 'pin the Raft group that the screen and `log` show',
    details:
      'The node cards, the Raft panel, `log`, `nodes`, `transfer` and the node name `leader` all refer to this group. With `auto`, the default, the interactive screen follows the group of the last command on a queue, lock, key or file, and scripts use the shard of the queue `default`.',
    examples: ['focus c', 'focus auto'],
    format: 'record',
    async run({ arguments: { group } }, call) {
      call.view.select({ focus: group === AUTO_SELECTION ? AUTO_SELECTION : await resolveGroup(group, call) });
      return { result: { group: await resolveGroupOrFocus(undefined, call) } };
    },
    describeSessionEffect: () => 'the selection ends with its session. Name the Raft group in each command instead',
    successText: ({ group }, command) =>
      command.arguments.group === AUTO_SELECTION
        ? `the screen follows the group of your last command, now ${group}`
        : `the screen and \`log\` show group ${group}${command.arguments.group === group ? '' : `, the shard of the queue ${command.arguments.group},`} until \`focus auto\``,
  }),
  save: defineCommand({
    section: 'terminal',
    synonyms: ['record'],
    arguments: [{ name: 'file', kind: 'path', help: 'the local file or directory to write the recording to' }],
    flags: [{ name: 'force', kind: 'switch', help: 'replace an existing file even if it is not a recording' }],
    effect: 'none',
    returns: '{file, bytes}',
    help: 'save the last ten minutes of the screen as a recording',
    details:
      'Works only on the interactive screen. The recording contains node states, panels, events and replies, including values that you have read. User secrets are redacted. Only its owner can read the file (mode 0600). `replay file` plays it back without a cluster, starting at the rewind position (F9), or otherwise at the end.\n`bytes`: the size of the recording file.',
    examples: ['save outage.recording'],
    format: 'record',
    async run({ arguments: { file }, flags }, call) {
      const bytes = call.exportRecording();
      const destination = await resolveDestination('concord.recording', file);
      const options = { kind: RECORDING_FILE, force: flags.force === true, signal: call.callOptions(undefined).signal };
      await savePrivateFile(() => Readable.from([bytes]), destination, options);
      return { result: { file: destination.file, bytes: bytes.length } };
    },
    successText: ({ file, bytes }) =>
      `saved the recording to ${file} (${formatSize(bytes)}): view it with \`replay ${formatPath(file)}\``,
  }),
  help: defineCommand({
    section: 'terminal',
    synonyms: ['man', 'usage', 'commands', 'list', 'show', '?'],
    arguments: [
      {
        name: 'word',
        kind: 'word',
        placeholder: 'command',
        help: 'a command to explain, a topic whose commands to list, or `all` (default: an overview in the TUI, otherwise `all`)',
        optional: true,
      },
    ],
    effect: 'none',
    changesOnlyView: true,
    returns: '{word, usage, text}',
    help: 'list commands, or explain one',
    details: '',
    examples: ['help', 'help log', 'help locking', 'help all'],
    format: 'text',
    run: async ({ arguments: { word } }, call) => ({ result: call.getHelp(word) }),
  }),
  exit: defineCommand({
    section: 'terminal',
    synonyms: ['q', ':q', 'bye', 'logout', 'close'],
    aliases: ['quit', '-1'],
    effect: 'none',
    returns: 'nothing',
    help: 'end the session and exit',
    details:
      '`bob: exit` ends only the session of the client `bob`.\nExit codes: 0 success, 1 a command failed, 2 usage error or missing --yes, 3 the cluster could not be reached or started, 4 the outcome of a command is unknown, 130 interrupted. If several apply, the highest is used.',
    examples: ['exit', '-1'],
    format: { description: 'nothing', text: () => '' },
    // `exit` does nothing here, because the TUI and line mode handle it in their input loops.
    run: async () => ({ result: null }),
  }),
} as const;
