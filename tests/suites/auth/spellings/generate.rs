//! Generates other spellings of the requests for the admin handlers.

use std::collections::BTreeSet;

use tollgate_tests::seed::Seed;

/// A request, in parts that are sent as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Call {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) query: String,
    /// Each line ends with CRLF.
    pub(super) headers: String,
    pub(super) body: String,
}

const SLASHES: &str = r"// /./ /x/../ /%2e/ /x/%2e%2e/ %2F %252F \ %5C ;a/ /;/ /x/..;/ %20/ ./";
const ENDS: &str = "/ // /. .json .JSON .a.b .json/ %2Ejson . ;a ;.css %20 %09 %0A %00 %3F # %23";
const QUERIES: &str = "action=list action action[]=purge ACTION=purge %61ction=%70urge a=1;b=2";
const OVERRIDES: &str = "X-HTTP-Method-Override x_http_method_override X-HTTP-Method";
const FORM: &str = "content-type: application/x-www-form-urlencoded\r\n";

pub(super) fn admin_calls() -> [Call; 4] {
    [
        Call::new("GET", "/api/admin/users"),
        Call::new("GET", "/api/reports"),
        Call::new("DELETE", "/api/orders/Ab7"),
        Call { query: "action=purge".into(), ..Call::new("GET", "/api/jobs") },
    ]
}

/// This many different spellings.
pub(super) fn spellings(seed: &mut Seed, count: usize) -> BTreeSet<Call> {
    let originals = admin_calls();
    let mut all = BTreeSet::new();
    while all.len() < count {
        let mut call = originals[seed.below(originals.len())].clone();
        for _ in 0..=seed.below(3) {
            call.respell(seed);
        }
        all.insert(call);
    }
    all
}

/// A request that any caller may make.
pub(super) fn ordinary(seed: &mut Seed) -> Call {
    let parts = "Admin admin Reports Ab xY Z 7 - _ .v2 %C3%89";
    let id: String = (0..=seed.below(4)).map(|_| pick(seed, parts)).collect();
    let path = format!("/api/{}/{id}", pick(seed, "orders users Users"));
    Call {
        query: pick(seed, "tag=A&tag=b action=purge Page=2").into(),
        headers: "content-type: application/json\r\n".into(),
        ..Call::new(pick(seed, "GET HEAD POST"), &path)
    }
}

impl Call {
    fn new(method: &str, path: &str) -> Self {
        Self { method: method.into(), path: path.into(), ..Self::default() }
    }

    fn respell(&mut self, seed: &mut Seed) {
        let at = seed.below(self.path.len());
        let letter = self.path.as_bytes()[at];
        match seed.below(10) {
            0 | 1 => self.path = mix_case(seed, &self.path),
            2 | 3 if letter == b'/' => self.path.replace_range(at..=at, pick(seed, SLASHES)),
            2 | 3 => self.path.replace_range(at..=at, &format!("%{letter:02x}")),
            4 => self.path.push_str(pick(seed, ENDS)),
            5 => self.query = format!("{}&{}", pick(seed, QUERIES), self.query),
            6 if self.method == "GET" => self.method = pick(seed, "HEAD HEAD head get").into(),
            6 => self.method = mix_case(seed, &self.method),
            7 if letter == b'i' => self.path.replace_range(at..=at, pick(seed, "%C4%B1 %C4%B0")),
            7 if letter == b's' => self.path.replace_range(at..=at, "%C5%BF"),
            7 if letter == b'/' => self.path.insert_str(0, "http://localhost"),
            _ => self.override_method(seed),
        }
    }

    fn override_method(&mut self, seed: &mut Seed) {
        let method = mix_case(seed, &std::mem::replace(&mut self.method, "POST".into()));
        let field = format!("&{}={method}", pick(seed, "_method %5Fmethod _met%68od"));
        match seed.below(3) {
            0 => self.headers.push_str(&format!("{}: {method}\r\n", pick(seed, OVERRIDES))),
            1 => self.query.push_str(&field),
            _ => {
                self.headers.push_str(FORM);
                self.body.push_str(&field);
            }
        }
    }
}

fn pick(seed: &mut Seed, words: &'static str) -> &'static str {
    let words: Vec<_> = words.split(' ').collect();
    words[seed.below(words.len())]
}

fn mix_case(seed: &mut Seed, text: &str) -> String {
    let flip = |byte: u8| {
        if byte.is_ascii_alphabetic() && seed.below(4) == 0 { byte ^ 0x20 } else { byte }
    };
    text.bytes().map(flip).map(char::from).collect()
}
