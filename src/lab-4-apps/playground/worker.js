// Calls a function of the simulator's module (src/web.rs). Each call has a fresh instance, whose memory goes with it.
async function call(module, name, text) {
  const { exports } = await WebAssembly.instantiate(module);
  const returned = at => {
    const length = new DataView(exports.memory.buffer).getUint32(at >>> 0, true);
    return new TextDecoder().decode(new Uint8Array(exports.memory.buffer, (at >>> 0) + 4, length));
  };
  const bytes = new TextEncoder().encode(text),
    place = exports.faultline_memory(bytes.length);
  new Uint8Array(exports.memory.buffer, place >>> 0, bytes.length).set(bytes);
  try {
    return returned(exports[name](place, bytes.length));
  } catch (error) {
    const panic = exports.faultline_panic();
    throw panic ? new Error(returned(panic)) : error;
  }
}

onmessage = async ({ data: { module, request } }) => {
  try {
    postMessage({ response: await call(module, 'faultline_respond', request) });
  } catch (error) {
    postMessage({ error: error.message });
  }
};
