/** The words about the terminal itself. */
import { Readable } from 'node:stream';
import { requireNode } from '../session/call.js';
import { groupNamed, groupShown } from '../session/focus.js';
import { AUTO } from '../session/view.js';
import { size } from '../spelling.js';
import { destinationOf } from './local-file.js';
import { RECORDING_FILE, savePrivate } from './private-file.js';
import { row } from './row.js';

export const TERMINAL_WORDS = {
  use: row({
    section: 'terminal',
    arguments: [{ name: 'node', kind: 'node', help: 'the id of a node, or `auto`', also: ['auto'] }],
    flags: [],
    effect: 'none',
    returns: '{node}',
    help: 'the node that this terminal talks to',
    text: '`auto` leaves it to the client: the leader for commands, any node for the rest. @node does it for one command.',
    examples: ['use n2', 'use auto'],
    shown: 'record',
    async run({ arguments: { node } }, call) {
      if (node !== AUTO) requireNode(node, (await call.cluster()).members);
      call.view.choose({ use: node });
      return { result: { node } };
    },
    said: ({ node }) => (node === AUTO ? 'commands go to whoever leads' : `commands go to ${node} from now on`),
  }),
  focus: row({
    section: 'terminal',
    arguments: [{ name: 'group', kind: 'group', help: '`c`, `s0`, a name, or `auto`', also: ['auto'] }],
    flags: [],
    effect: 'none',
    returns: '{group}',
    help: 'the group that cards, log and transfer show',
    text: 'A name stands for the group it lives in; `auto` for that of the queue `default`.',
    examples: ['focus c', 'focus auto'],
    shown: 'record',
    async run({ arguments: { group } }, call) {
      call.view.choose({ focus: group === AUTO ? AUTO : await groupNamed(group, call) });
      return { result: { group: await groupShown(undefined, call) } };
    },
    said: ({ group }) => `cards, F2 and \`log\` show ${group}`,
  }),
  save: row({
    section: 'terminal',
    otherNames: ['record'],
    arguments: [{ name: 'file', kind: 'path', help: 'a new file of this machine, or a folder' }],
    flags: [{ name: 'force', kind: 'switch', help: 'replace an existing file even if it is not a recording' }],
    effect: 'none',
    returns: '{file, bytes}',
    help: 'write the last ten minutes of this screen into a file',
    text: 'Nodes, panels, events and answers are in it, also values that you have read, but no secret of a user. Only its owner can read the file (mode 0600). `concord replay file` shows it anywhere, at the moment where time stands still (F9), or else at its end.',
    examples: ['save outage.recording'],
    shown: 'record',
    async run({ arguments: { file }, flags }, call) {
      const bytes = call.recorded();
      const destination = await destinationOf('concord.recording', file);
      const options = { kind: RECORDING_FILE, force: flags.force === true, signal: call.asking(undefined).signal };
      await savePrivate(() => Readable.from([bytes]), destination, options);
      return { result: { file: destination.file, bytes: bytes.length } };
    },
    said: ({ file, bytes }) => `the last minutes are in ${file}, ${size(bytes)}: \`concord replay ${file}\``,
  }),
  help: row({
    section: 'terminal',
    otherNames: ['man', 'usage', 'commands', 'list', 'show', '?'],
    arguments: [{ name: 'word', kind: 'word', help: 'a word', optional: true }],
    flags: [],
    effect: 'none',
    returns: '{word, usage, text}',
    help: 'all words, or one of them',
    text: '',
    examples: ['help', 'help log'],
    shown: 'text',
    run: async ({ arguments: { word } }, call) => ({ result: call.explain(word) }),
  }),
  exit: row({
    section: 'terminal',
    otherNames: ['q', ':q', 'bye', 'logout', 'close'],
    aliases: ['quit', '-1'],
    arguments: [],
    flags: [],
    effect: 'none',
    returns: 'nothing',
    help: 'leave',
    text: 'The exit code: 0 all went well, 1 a command failed, 2 wrong usage (or a --yes is missing), 3 the cluster could not be reached or started, 4 the outcome of a command is unknown, 130 interrupted. If several hold, the highest of them.',
    examples: ['exit', '-1'],
    shown: { is: 'nothing', text: () => '' },
    // The readers of lines know this word, and leave by themselves.
    run: async () => ({ result: null }),
  }),
} as const;
