FROM fizz-examples/base:1
RUN echo small >/www/index.html && seq 100000 >/www/large \
    && printf '#!/bin/sh\nsum=$(head -c $CONTENT_LENGTH | md5sum)\necho\necho "$sum"\n' >/www/cgi-bin/sum \
    && chmod +x /www/cgi-bin/sum
CMD ["/bin/serve", "80"]
