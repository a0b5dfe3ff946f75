/** Renders protocol/client/docs/api.md from the library's declarations and their doc comments. */
import { join, relative } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';
import { type Declaration, type ExportedDeclaration, readExports } from './declarations.js';

const DIST_DIRECTORY = join(projectRoot(), 'dist');
const LINE_WIDTH = 120;

/** The sections of the page, and the modules whose exports each one lists. */
const MODULES_BY_SECTION: Readonly<Record<string, readonly string[]>> = {
  Connection: ['protocol/client/index', 'protocol/client/types', 'protocol/client/links/member'],
  'Calls, sessions and tracing': ['protocol/client/session/types', 'protocol/schema/operations'],
  Queues: [
    'protocol/client/queues/types',
    'protocol/client/queues/retry-policy',
    'protocol/client/queues/throttle-types',
  ],
  Flows: ['protocol/client/queues/flow-types', 'protocol/client/queues/child-job'],
  'Typed queues': ['protocol/client/queues/queue-definition', 'protocol/client/queues/typed-queue'],
  'Jobs by id': ['protocol/client/queues/job-types', 'protocol/client/queues/step-types'],
  'Locks and semaphores': [
    'protocol/client/locks/types',
    'protocol/schema/services/locks',
    'protocol/client/locks/defaults',
  ],
  'Leader election': ['protocol/client/locks/election-types'],
  'Key-value cache': ['protocol/client/cache/types'],
  'Watches and ephemeral keys': ['protocol/client/cache/watch-types'],
  Transactions: ['protocol/client/transactions/types'],
  'File storage': ['protocol/client/files/types'],
  Errors: ['protocol/errors'],
  'Test clusters': ['tui/testing'],
  'Node state': ['protocol/schema/node-state'],
};

const INTRODUCTION = `This page is generated from the library's doc comments. \`npm run golden\` updates it.

# API reference

This page lists every export of \`concord\` and \`concord-client\`, and under [Test clusters](#test-clusters) those of
\`concord/testing\`. For examples, start with the [library guide](../README.md). Any request can also fail with the
general [error codes](../../docs/error-codes.md), such as TIMEOUT or UNREACHABLE. A \`?\` marks an optional field.`;

/** The exports of `concord` and `concord/testing`. */
export function readPublicExports(): ExportedDeclaration[] {
  const exports = ['protocol/client/index.d.ts', 'tui/testing.d.ts'].flatMap((file) =>
    readExports(join(DIST_DIRECTORY, file)),
  );
  // Omit the members of constants, which are data. The error codes have their own page.
  return exports.map((item) => (item.signature.startsWith('const ') ? { ...item, members: [] } : item));
}

/** Splits a doc comment into its text, default value and tags. A missing part is ''. */
export function parseDoc(doc: string): Readonly<Record<'text' | 'defaultValue' | 'throws' | 'deprecated', string>> {
  const [body = '', ...tags] = doc.split(/ ?@(?=throws |deprecated )/);
  const tag = (name: string) => tags.find((item) => item.startsWith(name))?.slice(name.length + 1) ?? '';
  const [text = '', defaultValue = ''] = body.split(' Default: ');
  return { text, defaultValue: defaultValue.replace(/\.$/, ''), throws: tag('throws'), deprecated: tag('deprecated') };
}

/** @throws Error if an export belongs to no section */
export function renderApiPage(exports: readonly ExportedDeclaration[]): string {
  const current = exports.filter(({ doc }) => parseDoc(doc).deprecated === '');
  const moduleOf = ({ file }: ExportedDeclaration) => relative(DIST_DIRECTORY, file).replace(/\.d\.ts$/, '');
  const unlisted = current.find((item) => !Object.values(MODULES_BY_SECTION).flat().includes(moduleOf(item)));
  if (unlisted !== undefined) throw new Error(`no section lists ${moduleOf(unlisted)}, which exports ${unlisted.name}`);
  const sections = Object.entries(MODULES_BY_SECTION).map(([title, modules]) => ({
    title,
    items: modules.flatMap((module) => current.filter((item) => moduleOf(item) === module)),
  }));
  const names = new Set(current.map(({ name }) => name));
  const aliases = exports.filter((item) => !current.includes(item));
  const blocks = [
    INTRODUCTION,
    renderTable(
      ['Section', 'Exports'],
      sections.map(({ title, items }) => [renderLink(title), items.map(({ name }) => renderLink(name)).join(', ')]),
    ),
    ...sections.flatMap(({ title, items }) => [`## ${title}`, ...items.flatMap((item) => renderExport(item, names))]),
    '## Deprecated type names',
    'These names from earlier releases are still exported, as aliases.',
    renderTable(
      ['Deprecated name', 'Current name'],
      aliases.map(({ name, signature }) => [renderCode(name), renderLink(signature.replace(/.*= (\w+).*/, '$1'))]),
    ),
  ];
  return `${blocks.filter((block) => block !== '').join('\n\n')}\n`;
}

function renderExport(declaration: Declaration, names: ReadonlySet<string>): string[] {
  const { name, signature, members } = declaration;
  const methods = members.filter(isMethod);
  const fields = members.filter((member) => !isMethod(member));
  const hasBody = /^(interface|class|const) /.test(signature);
  const shortSignature = hasBody ? signature.replace(/:? \{.*/, '') : signature;
  return [
    `### ${name}`,
    ...renderEntry({ ...declaration, signature: shortSignature, members: fields }, names),
    ...methods.flatMap((method) => [`#### ${name}.${method.name}()`, ...renderEntry(method, names)]),
  ];
}

function renderEntry({ name, signature, doc, members }: Declaration, names: ReadonlySet<string>): string[] {
  const { text, throws } = parseDoc(doc);
  const typeNames = [signature, ...members.map((member) => member.signature)].join(' ').match(/\b[A-Z]\w+/g) ?? [];
  const related = [...new Set(typeNames)].filter((word) => word !== name && names.has(word));
  return [
    `\`\`\`ts\n${breakSignature(signature)}\n\`\`\``,
    wrapText(text),
    members.length === 0 ? '' : renderFieldTable(members),
    throws === '' ? '' : wrapText(`Throws ${throws.replace(/\.?$/, '.')}`),
    related.length === 0 ? '' : wrapText(`Related types: ${related.map(renderLink).join(', ')}.`),
  ];
}

function renderFieldTable(members: readonly Declaration[]): string {
  // In a discriminated union, each `kind` field starts a variant.
  const isUnion = members.filter(({ name }) => name === 'kind').length > 1;
  let variant = 'all';
  const rows = flattenFields(members).map(({ name, signature, doc }) => {
    const [, optional = '', type = ''] = /^[^:=]*?(\??)(?::| =) (.*)$/.exec(signature) ?? [];
    const { text, defaultValue, deprecated } = parseDoc(doc);
    if (isUnion && name === 'kind') variant = renderCode(type);
    const description = deprecated === '' ? text : `Deprecated. ${deprecated}`;
    return [isUnion ? variant : '', renderCode(name + optional), renderCode(type), defaultValue, description];
  });
  const isUsed = (_: string, column: number) => rows.some((row) => row[column] !== '');
  return renderTable(
    ['Kind', 'Field', 'Type', 'Default', 'Description'].filter(isUsed),
    rows.map((row) => row.filter(isUsed)),
  );
}

/** Lists the fields of a nested object after their parent, as `parent.field`. */
function flattenFields(members: readonly Declaration[], prefix = ''): Declaration[] {
  return members.flatMap((member) => [
    { ...member, name: prefix + member.name },
    ...flattenFields(member.members, `${prefix}${member.name}.`),
  ]);
}

function isMethod({ signature }: Declaration): boolean {
  return /^\w+[(<]/.test(signature);
}

/** Puts each variant of a long union, or each parameter of a long function, on its own line. */
function breakSignature(signature: string): string {
  if (signature.length <= LINE_WIDTH) return signature;
  if (signature.includes(' | {')) return signature.replace(/ \| (?=\{)/g, '\n  | ');
  let depth = 0;
  return signature.replace(/=>|[()[\]{}<>]|, /g, (token) => {
    if ('([{<'.includes(token)) return depth++ === 0 && token === '(' ? '(\n  ' : token;
    if (')]}>'.includes(token)) return --depth === 0 && token === ')' ? ',\n)' : token;
    return token === ', ' && depth === 1 ? ',\n  ' : token;
  });
}

function wrapText(text: string): string {
  const lines: string[] = [];
  // Treat a Markdown code span as one word, so that it is never split across lines.
  for (const word of text.match(/(?:`[^`]*`|\S)+/g) ?? []) {
    const last = lines.at(-1);
    if (last === undefined || last.length + 1 + word.length > LINE_WIDTH) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines.join('\n');
}

function renderTable(headers: readonly string[], rows: readonly (readonly string[])[]): string {
  const row = (cells: readonly string[]) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [row(headers), `|${'---|'.repeat(headers.length)}`, ...rows.map(row)].join('\n');
}

function renderLink(heading: string): string {
  return `[${heading}](#${heading.toLowerCase().replaceAll(',', '').replaceAll(' ', '-')})`;
}

function renderCode(text: string): string {
  return `\`${text}\``;
}
