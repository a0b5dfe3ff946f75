/**
 * On the first transfer of an ArrayBuffer, V8 deoptimizes all code that accesses Buffers (about 100 functions under
 * load). The first checkpoint would cause that, so the node does one transfer before it serves requests.
 */
export function transferDummyBuffer(): void {
  const buffer = new ArrayBuffer(1);
  structuredClone(buffer, { transfer: [buffer] });
}
