// Where the runs come from: `faultline play`, which served this page.
const simulator = (() => {
  let waiting;
  return {
    async respond(request) {
      waiting = new AbortController();
      let response;
      try {
        response = await fetch('run', {
          method: 'POST',
          headers: { 'Content-Type': 'application/json' },
          body: JSON.stringify(request),
          signal: waiting.signal,
        });
      } catch (error) {
        throw new Error(`There is no response (${error.message}). Is \`faultline play\` still running?`);
      }
      if (!response.ok) throw new Error(await response.text());
      return response.json();
    },
    stop: () => waiting?.abort(),
  };
})();
