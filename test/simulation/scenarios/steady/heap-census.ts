/** Counts the objects that given roots retain. Only a heap snapshot shows private fields, closures and promises. */
import { Session } from 'node:inspector/promises';
import { types } from 'node:util';
import { getHeapSnapshot } from 'node:v8';
import { addCount } from '../../../../protocol/util/maps.js';

export interface CensusRules {
  /** Matches the classes that the walk does not enter. */
  readonly skipped: RegExp;
  /** Matches general containers, whose contents count for the field that holds the container. */
  readonly containers: RegExp;
}

interface Snapshot {
  readonly snapshot: {
    readonly meta: {
      readonly node_fields: string[];
      readonly node_types: [string[]];
      readonly edge_types: [string[]];
    };
  };
  readonly nodes: number[];
  readonly edges: number[];
  readonly strings: string[];
}

const EDGE_FIELDS = 3;
const BUILT_IN =
  /^(Object|Array|Map|Set|WeakMap|WeakSet|Promise|Generator|AsyncGenerator|Abort\w+|Listener|Safe\w+|system .*)$/;
/** These edges lead to code and prototypes, which all instances share. */
const SHARED_EDGE = /^(__proto__|prototype|map|shared|code|feedback_cell|scope_info|native_context|extension)$/;

/** Lets the walk find its roots in a snapshot, and the sizes of collections, whose numbers are no heap objects. */
class CensusMarker {
  readonly roots: object;
  collections: unknown[] = [];
  sizes: number[] = [];

  constructor(roots: object) {
    this.roots = roots;
  }
}

class HeapGraph {
  readonly #heap: Snapshot;
  readonly #fields: number;
  readonly #firstEdges: Uint32Array;
  readonly size: number;

  constructor(heap: Snapshot) {
    this.#heap = heap;
    this.#fields = heap.snapshot.meta.node_fields.length;
    this.size = heap.nodes.length / this.#fields;
    this.#firstEdges = new Uint32Array(this.size + 1);
    for (let node = 0, total = 0; node < this.size; node++) {
      total += this.#field(node, 'edge_count') * EDGE_FIELDS;
      this.#firstEdges[node + 1] = total;
    }
  }

  typeOf(node: number): string {
    return this.#heap.snapshot.meta.node_types[0][this.#field(node, 'type')] ?? '';
  }

  nameOf(node: number): string {
    return this.#heap.strings[this.#field(node, 'name')] ?? '';
  }

  bytesOf(node: number): number {
    return this.#field(node, 'self_size');
  }

  *edgesOf(node: number): Generator<{ type: string; name: string; to: number }> {
    const { edges, strings, snapshot } = this.#heap;
    for (let at = this.#firstEdges[node] ?? 0; at < (this.#firstEdges[node + 1] ?? 0); at += EDGE_FIELDS) {
      const [typeIndex = 0, label = 0, target = 0] = edges.slice(at, at + EDGE_FIELDS);
      const type = snapshot.meta.edge_types[0][typeIndex] ?? '';
      const name = type === 'element' || type === 'hidden' ? String(label) : (strings[label] ?? '');
      yield { type, name, to: target / this.#fields };
    }
  }

  childOf(node: number, name: string): number | undefined {
    for (const edge of this.edgesOf(node)) if (edge.name === name) return edge.to;
    return undefined;
  }

  #field(node: number, name: string): number {
    return this.#heap.nodes[node * this.#fields + this.#heap.snapshot.meta.node_fields.indexOf(name)] ?? 0;
  }
}

/**
 * Returns what the properties of `roots` retain, by site. A site is such a property, or a field of a class, as
 * `Class.field`, with all that it retains up to the fields of other classes. Its size is the number of objects, plus
 * the entries of the maps, sets and arrays among them, plus the KiB of the buffers.
 */
export async function takeCensus(roots: object, { skipped, containers }: CensusRules): Promise<Map<string, number>> {
  const marker = new CensusMarker(roots);
  await markCollections(marker);
  const graph = new HeapGraph(JSON.parse(Buffer.concat(await getHeapSnapshot().toArray()).toString()));
  let markerNode = graph.size - 1;
  while (graph.nameOf(markerNode) !== CensusMarker.name || graph.childOf(markerNode, 'roots') === undefined)
    markerNode--;
  const sizes = new Map<number, number>();
  for (const { type, name, to } of graph.edgesOf(graph.childOf(markerNode, 'collections') ?? 0))
    if (type === 'element') sizes.set(to, marker.sizes[Number(name)] ?? 0);
  marker.collections = [];

  const sizeBySite = new Map<string, number>();
  const seen = new Uint8Array(graph.size);
  const queue = [...graph.edgesOf(graph.childOf(markerNode, 'roots') ?? 0)]
    .filter(({ type, name }) => type === 'property' && Object.hasOwn(roots, name))
    .map(({ name, to }) => ({ node: to, site: name }));
  for (const { node } of queue) seen[node] = 1;
  for (const { node, site } of queue) {
    const className = graph.nameOf(node);
    const type = graph.typeOf(node);
    if (type === 'object' || type === 'closure') addCount(sizeBySite, site, 1 + (sizes.get(node) ?? 0));
    if (type === 'native') addCount(sizeBySite, site, graph.bytesOf(node) >> 10);
    const isOwner = type === 'object' && !BUILT_IN.test(className) && !containers.test(className);
    for (const { type: edgeType, name, to } of graph.edgesOf(node)) {
      if (seen[to] === 1 || edgeType === 'weak' || SHARED_EDGE.test(name)) continue;
      seen[to] = 1;
      if (!isInstanceData(graph, to) || skipped.test(graph.nameOf(to))) continue;
      queue.push({ node: to, site: isOwner && edgeType === 'property' ? `${className}.${name}` : site });
    }
  }
  return sizeBySite;
}

/** False for strings, code and the scopes of modules, through which everything in the process can be reached. */
function isInstanceData(graph: HeapGraph, node: number): boolean {
  const name = graph.nameOf(node);
  if (name === 'system / Context')
    return graph.nameOf(graph.childOf(node, 'previous') ?? 0) !== 'system / NativeContext';
  if (/^(global|process|Module|system \/ NativeContext)\b/.test(name)) return false;
  return ['object', 'closure', 'array', 'hidden', 'native'].includes(graph.typeOf(node));
}

async function markCollections(marker: CensusMarker): Promise<void> {
  const session = new Session();
  session.connect();
  const key = Symbol.for('heap census');
  Reflect.set(globalThis, key, (objects: unknown[]) => {
    for (const object of objects) {
      const size = types.isMap(object) || types.isSet(object) ? object.size : Array.isArray(object) ? object.length : 0;
      if (size === 0) continue;
      marker.collections.push(object);
      marker.sizes.push(size);
    }
  });
  const { result } = await session.post('Runtime.evaluate', { expression: 'Object.prototype' });
  const { objects } = await session.post('Runtime.queryObjects', { prototypeObjectId: result.objectId ?? '' });
  const { exceptionDetails } = await session.post('Runtime.callFunctionOn', {
    objectId: objects.objectId,
    functionDeclaration: `function () { globalThis[Symbol.for('${key.description}')](this); }`,
  });
  if (exceptionDetails !== undefined) throw new Error(exceptionDetails.exception?.description);
  Reflect.deleteProperty(globalThis, key);
  session.disconnect();
}
