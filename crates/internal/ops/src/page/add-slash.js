// A proxy may serve the page at /prefix, but its relative addresses work only from /prefix/.
if (!location.pathname.endsWith('/'))
  location.replace(`${location.origin}${location.pathname}/${location.search}${location.hash}`);
