/** Renders protocol/client/docs/api.md and its pages from the library's declarations and their doc comments. */
import { join, relative } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';
import { type Declaration, type ExportedDeclaration, readExports } from './declarations.js';
import { joinBlocks, type Reference, toFileName } from './reference-pages.js';

const DIST_DIRECTORY = join(projectRoot(), 'dist');
const LINE_WIDTH = 120;

/** An export belongs to the first page whose pattern matches its `module#name`, or else to `DEFAULT_PAGE`. */
const PATTERNS_BY_PAGE: Readonly<Record<string, RegExp>> = {
  'Calls, sessions and tracing': /\/session\/|\/operations#/,
  Flows: /\/queues\/flows\//,
  'Typed queues': /\/queues\/(queue-definition|typed-queue)#/,
  'Jobs by id': /\/queues\/(job-|steps\/)/,
  'Stuck jobs': /\/diagnosis/,
  'Job results and events': /\/queues\/.*#(\w*Event|Listen|Lifecycle|JobStatus$)/,
  Workers: /\/queues\/.*#(Work|Consume|Ack|Nack|FollowUp|(Task|Handler|Message)$)/,
  Queues: /\/queue/,
  'Leader election': /\/election/,
  'Locks and semaphores': /\/locks/,
  'Watches and ephemeral keys': /\/watch/,
  'Key-value cache': /\/cache/,
  Transactions: /\/transactions/,
  'File storage': /\/files/,
  Errors: /\/(errors|quorum)#/,
  'Test clusters': /\/testing#/,
  'Node state': /\/node-state#/,
};
const DEFAULT_PAGE = 'Connection';

const GENERATED_NOTE = "This page is generated from the library's doc comments. `npm run golden` updates it.";

const INTRODUCTION = `# API reference

These pages list every export of \`concord\` and \`concord-client\`, and under [Test clusters](api/test-clusters.md) those
of \`concord/testing\`. For examples, start with the [library guide](../README.md).`;

const PAGE_INTRODUCTION = `This page is part of the [API reference](../api.md). A \`?\` marks an optional field. Any request can also fail with the
general [error codes](../../../docs/error-codes.md), such as TIMEOUT or UNREACHABLE.`;

/** The file name of each export's page, by the export's name. */
type ExportPages = ReadonlyMap<string, string>;

/** The exports of `concord` and `concord/testing`. */
export function readPublicExports(): ExportedDeclaration[] {
  const exports = ['protocol/client/index.d.ts', 'tui/testing.d.ts'].flatMap((file) =>
    readExports(join(DIST_DIRECTORY, file)),
  );
  // Omit the members of constants, which are data. The error codes have their own page.
  return exports.map((item) => (item.signature.startsWith('const ') ? { ...item, members: [] } : item));
}

/** Splits a doc comment into its text, default value and tags. A missing part is ''. */
export function parseDoc(doc: string): Readonly<Record<'text' | 'defaultValue' | 'throws', string>> {
  const [body = '', ...tags] = doc.split(/ ?@(?=throws )/);
  const tag = (name: string) => tags.find((item) => item.startsWith(name))?.slice(name.length + 1) ?? '';
  const [text = '', defaultValue = ''] = body.split(' Default: ');
  return { text, defaultValue: defaultValue.replace(/\.$/, ''), throws: tag('throws') };
}

export function renderApiReference(exports: readonly ExportedDeclaration[]): Reference {
  const pages = new Map(exports.map((item) => [item.name, toFileName(findPageTitle(item))]));
  const sections = [DEFAULT_PAGE, ...Object.keys(PATTERNS_BY_PAGE).sort()].map((title) => ({
    title,
    file: toFileName(title),
    items: exports.filter((item) => findPageTitle(item) === title),
  }));
  const link = (name: string) => renderLink(name, `api/${pages.get(name)}`);
  const index = joinBlocks([
    GENERATED_NOTE,
    INTRODUCTION,
    renderTable(
      ['Page', 'Exports'],
      sections.map(({ title, file, items }) => [
        `[${title}](api/${file})`,
        items.map(({ name }) => link(name)).join(', '),
      ]),
    ),
  ]);
  return { index, pages: new Map(sections.map(({ title, file, items }) => [file, renderPage(title, items, pages)])) };
}

function findPageTitle({ file, name }: ExportedDeclaration): string {
  const path = `${relative(DIST_DIRECTORY, file).replace(/\.d\.ts$/, '')}#${name}`;
  return Object.entries(PATTERNS_BY_PAGE).find(([, pattern]) => pattern.test(path))?.[0] ?? DEFAULT_PAGE;
}

function renderPage(title: string, items: readonly Declaration[], pages: ExportPages): string {
  return joinBlocks([
    GENERATED_NOTE,
    `# ${title}: API`,
    PAGE_INTRODUCTION,
    wrapText(items.map(({ name }) => renderLink(name)).join(', ')),
    ...items.flatMap((item) => renderExport(item, pages)),
  ]);
}

function renderExport(declaration: Declaration, pages: ExportPages): string[] {
  const { name, signature, members } = declaration;
  const methods = members.filter(isMethod);
  const fields = members.filter((member) => !isMethod(member));
  const hasBody = /^(interface|class|const) /.test(signature);
  const shortSignature = hasBody ? signature.replace(/:? \{.*/, '') : signature;
  return [
    `## ${name}`,
    ...renderEntry({ ...declaration, signature: shortSignature, members: fields }, pages),
    ...methods.flatMap((method) => [`### ${name}.${method.name}()`, ...renderEntry(method, pages)]),
  ];
}

function renderEntry({ name, signature, doc, members }: Declaration, pages: ExportPages): string[] {
  const { text, throws } = parseDoc(doc);
  const typeNames = [signature, ...members.map((member) => member.signature)].join(' ').match(/\b[A-Z]\w+/g) ?? [];
  const related = [...new Set(typeNames)].filter((word) => word !== name && pages.has(word));
  const links = related.map((word) => renderLink(word, pages.get(word)));
  return [
    `\`\`\`ts\n${breakSignature(signature)}\n\`\`\``,
    text.split('\n').map(wrapText).join('\n'),
    members.length === 0 ? '' : renderFieldTable(members),
    throws === '' ? '' : wrapText(`Throws ${throws.replace(/\.?$/, '.')}`),
    related.length === 0 ? '' : wrapText(`Related types: ${links.join(', ')}.`),
  ];
}

function renderFieldTable(members: readonly Declaration[]): string {
  // In a discriminated union, each `kind` field starts a variant.
  const isUnion = members.filter(({ name }) => name === 'kind').length > 1;
  let variant = 'all';
  const rows = flattenFields(members).map(({ name, signature, doc }) => {
    const [, optional = '', type = ''] = /^[^:=]*?(\??)(?::| =) (.*)$/.exec(signature) ?? [];
    const { text, defaultValue } = parseDoc(doc.replace(/\n+/g, ' '));
    if (isUnion && name === 'kind') variant = renderCode(type);
    return [isUnion ? variant : '', renderCode(name + optional), renderCode(type), defaultValue, text];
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

function renderLink(name: string, page = ''): string {
  return `[${name}](${page}#${name.toLowerCase()})`;
}

function renderCode(text: string): string {
  return `\`${text}\``;
}
