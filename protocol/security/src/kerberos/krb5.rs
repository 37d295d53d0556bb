//! What the GSS-API has no calls for: names, key tabs, and filling a cache with a ticket for getting other tickets.
//!
//! Each function has a context of its own, for which the library reads `krb5.conf` again if that has changed.

use std::ffi::{CStr, c_char};
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicU64, Ordering};

use super::KerberosError;
use super::library::{Handle, KeyBlock, KeyEntry, Library, Principal, Ticket, c_string, library};

/// An entry of a key tab.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    pub principal: String,
    version: u32,
    pub encryption_type: i32,
    pub(super) bytes: Vec<u8>,
}

/// The realm of names that have none.
pub fn default_realm() -> Result<String, KerberosError> {
    let context = Context::new()?;
    let Context { library, handle } = context;
    let mut realm = null_mut();
    // SAFETY: the context is valid. After a success `realm` is a text that the caller frees.
    unsafe {
        context.check((library.krb5_get_default_realm)(handle, &mut realm))?;
        let text = text_at(realm);
        (library.krb5_free_default_realm)(handle, realm);
        Ok(text)
    }
}

/// The name with its realm, which is the default one unless it has one.
pub fn full_name(principal: &str) -> Result<String, KerberosError> {
    let context = Context::new()?;
    context.name_of(context.principal(principal)?.handle)
}

/// Calls `copy` with a service's principal of the kind "unknown", which Java asks for. For a user's kind, which a parsed
/// name has, MIT's KDC does not refer to another realm.
pub fn with_service<T>(
    name: &str,
    copy: impl FnOnce(Handle) -> Result<T, KerberosError>,
) -> Result<T, KerberosError> {
    let context = Context::new()?;
    let principal = context.principal(name)?;
    // SAFETY: the principal is owned, and its fields are part of the library's interface.
    unsafe { (*principal.handle.cast::<Principal>()).kind = 0 };
    copy(principal.handle)
}

/// The principal whose tickets a cache has, or else the default cache.
pub fn owner_of(cache: Option<&str>) -> Result<String, KerberosError> {
    let context = Context::new()?;
    context.name_of(context.owner(&context.cache(cache)?)?.handle)
}

/// The entries of a key tab, or else of the default one.
pub fn read_key_tab(name: Option<&str>) -> Result<Vec<Key>, KerberosError> {
    let context = Context::new()?;
    let Context { library, handle } = context;
    let keys = context.key_tab(name)?;
    let (mut all, mut cursor, mut entry) = (Vec::new(), null_mut(), KeyEntry::default());
    // SAFETY: the handles are valid. The caller frees the contents of each entry, and ends the sequence.
    unsafe {
        context.check((library.krb5_kt_start_seq_get)(
            handle,
            keys.handle,
            &mut cursor,
        ))?;
        while (library.krb5_kt_next_entry)(handle, keys.handle, &mut entry, &mut cursor) == 0 {
            let key = &entry.key;
            if let Ok(principal) = context.name_of(entry.principal)
                && !key.contents.is_null()
            {
                all.push(Key {
                    principal,
                    version: entry.version,
                    encryption_type: key.encryption_type,
                    bytes: std::slice::from_raw_parts(key.contents, key.length as usize).to_vec(),
                });
            }
            (library.krb5_free_keytab_entry_contents)(handle, &mut entry);
        }
        (library.krb5_kt_end_seq_get)(handle, keys.handle, &mut cursor);
    }
    Ok(all)
}

/// Calls `open` with the name of a key tab in memory, in which all `keys` belong to `principal`. It lasts while it is open.
pub fn with_key_tab<T>(
    principal: &str,
    keys: &[Key],
    open: impl FnOnce(&str) -> Result<T, KerberosError>,
) -> Result<T, KerberosError> {
    let (context, name) = (Context::new()?, name_in_memory());
    let (owner, copy) = (context.principal(principal)?, context.key_tab(Some(&name))?);
    // The library puts each new entry first. So of two keys with the same version it takes the last, as Java does.
    for key in keys {
        let mut entry = KeyEntry {
            principal: owner.handle,
            version: key.version,
            key: KeyBlock {
                magic: 0,
                encryption_type: key.encryption_type,
                length: key.bytes.len() as u32,
                contents: key.bytes.as_ptr(),
            },
            ..KeyEntry::default()
        };
        // SAFETY: the handles and the entry are valid during the call, which copies the entry.
        context.check(unsafe {
            (context.library.krb5_kt_add_entry)(context.handle, copy.handle, &mut entry)
        })?;
    }
    open(&name)
}

/// A new name for a key tab or a cache.
pub fn name_in_memory() -> String {
    static NAMES: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:chiplog-{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

/// Logs in at the KDC with a key of a key tab, and replaces the content of `cache`. It asks for these encryption types,
/// or without any for those of `krb5.conf`.
pub fn log_in(
    principal: &str,
    key_tab: &str,
    types: &[i32],
    cache: &str,
) -> Result<(), KerberosError> {
    let context = Context::new()?;
    let Context { library, handle } = context;
    let (client, keys) = (
        context.principal(principal)?,
        context.key_tab(Some(key_tab))?,
    );
    // SAFETY: the context is valid.
    let options = context.open(Kind::Options, |options| unsafe {
        (library.krb5_get_init_creds_opt_alloc)(handle, options)
    })?;
    if !types.is_empty() {
        let set = library.krb5_get_init_creds_opt_set_etype_list;
        // SAFETY: the list outlasts the options, which only read it.
        unsafe { set(options.handle, types.as_ptr(), types.len() as i32) };
    }
    // SAFETY: the handles are valid, and the service is optional.
    context.replace(&context.cache(Some(cache))?, |ticket| unsafe {
        let get = library.krb5_get_init_creds_keytab;
        get(
            handle,
            ticket,
            client.handle,
            keys.handle,
            0,
            null(),
            options.handle,
        )
    })
}

/// Does what `kinit -R` does with a cache, or else with the default one.
pub fn renew(cache: Option<&str>) -> Result<(), KerberosError> {
    let context = Context::new()?;
    let Context { library, handle } = context;
    let cache = context.cache(cache)?;
    let client = context.owner(&cache)?;
    // SAFETY: the handles are valid, and the service is optional.
    context.replace(&cache, |ticket| unsafe {
        (library.krb5_get_renewed_creds)(handle, ticket, client.handle, cache.handle, null())
    })
}

/// Deletes a cache. One in memory would otherwise last as long as the process.
pub fn destroy(cache: &str) -> Result<(), KerberosError> {
    let context = Context::new()?;
    let cache = std::mem::ManuallyDrop::new(context.cache(Some(cache))?);
    // SAFETY: the handles are valid. The call closes the cache, which is not dropped.
    context.check(unsafe { (context.library.krb5_cc_destroy)(context.handle, cache.handle) })
}

struct Context {
    library: &'static Library,
    handle: Handle,
}

/// What a context has opened.
struct Object<'c> {
    context: &'c Context,
    kind: Kind,
    handle: Handle,
}

enum Kind {
    Principal,
    KeyTab,
    Cache,
    Options,
}

impl Context {
    fn new() -> Result<Context, KerberosError> {
        let (library, handle) = (library()?, null_mut());
        let mut context = Context { library, handle };
        // SAFETY: it only sets the handle, which stays null after a failure.
        let code = unsafe { (library.krb5_init_context)(&mut context.handle) };
        (context.check(code)).map_err(|error| error.during("cannot read krb5.conf"))?;
        Ok(context)
    }

    fn key_tab(&self, name: Option<&str>) -> Result<Object<'_>, KerberosError> {
        let name = name.map(c_string).transpose()?;
        // SAFETY: the context and the text are valid.
        self.open(Kind::KeyTab, |keys| unsafe {
            match &name {
                Some(name) => (self.library.krb5_kt_resolve)(self.handle, name.as_ptr(), keys),
                None => (self.library.krb5_kt_default)(self.handle, keys),
            }
        })
    }

    fn principal(&self, name: &str) -> Result<Object<'_>, KerberosError> {
        let name = c_string(name)?;
        // SAFETY: the context and the text are valid.
        self.open(Kind::Principal, |principal| unsafe {
            (self.library.krb5_parse_name)(self.handle, name.as_ptr(), principal)
        })
    }

    fn owner(&self, cache: &Object<'_>) -> Result<Object<'_>, KerberosError> {
        // SAFETY: the handles are valid.
        self.open(Kind::Principal, |client| unsafe {
            (self.library.krb5_cc_get_principal)(self.handle, cache.handle, client)
        })
    }

    fn name_of(&self, principal: Handle) -> Result<String, KerberosError> {
        let (Context { library, handle }, mut name) = (self, null_mut());
        // SAFETY: the handles are valid. After a success `name` is a text that the caller frees.
        unsafe {
            self.check((library.krb5_unparse_name)(*handle, principal, &mut name))?;
            let text = text_at(name);
            (library.krb5_free_unparsed_name)(*handle, name);
            Ok(text)
        }
    }

    fn cache(&self, name: Option<&str>) -> Result<Object<'_>, KerberosError> {
        let name = name.map(c_string).transpose()?;
        // SAFETY: the context and the text are valid.
        self.open(Kind::Cache, |cache| unsafe {
            match &name {
                Some(name) => (self.library.krb5_cc_resolve)(self.handle, name.as_ptr(), cache),
                None => (self.library.krb5_cc_default)(self.handle, cache),
            }
        })
    }

    fn open(
        &self,
        kind: Kind,
        open: impl FnOnce(*mut Handle) -> i32,
    ) -> Result<Object<'_>, KerberosError> {
        let mut handle = null_mut();
        self.check(open(&mut handle))?;
        Ok(Object {
            context: self,
            kind,
            handle,
        })
    }

    /// Empties the cache only after `get` has returned a ticket. The cache then belongs to the ticket's client, since with
    /// `canonicalize` the KDC may return another name than the one that has logged in.
    fn replace(
        &self,
        cache: &Object<'_>,
        get: impl FnOnce(*mut Ticket) -> i32,
    ) -> Result<(), KerberosError> {
        let Context { library, handle } = *self;
        let mut ticket = Ticket::default();
        self.check(get(&mut ticket))?;
        // SAFETY: the handles are valid, and `get` has filled the ticket, whose contents the caller frees.
        unsafe {
            let stored = self
                .check((library.krb5_cc_initialize)(
                    handle,
                    cache.handle,
                    ticket.client,
                ))
                .and_then(|()| {
                    self.check((library.krb5_cc_store_cred)(
                        handle,
                        cache.handle,
                        &mut ticket,
                    ))
                });
            (library.krb5_free_cred_contents)(handle, &mut ticket);
            stored
        }
    }

    fn check(&self, code: i32) -> Result<(), KerberosError> {
        if code == 0 {
            return Ok(());
        }
        // SAFETY: the context may be null here. The call returns a text, which the caller frees.
        unsafe {
            let message = (self.library.krb5_get_error_message)(self.handle, code);
            let text = text_at(message);
            (self.library.krb5_free_error_message)(self.handle, message);
            Err(KerberosError::of_library(code, &text))
        }
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the handle is owned or null, and all that borrowed it is gone.
        unsafe { (self.library.krb5_free_context)(self.handle) }
    }
}

impl Drop for Object<'_> {
    fn drop(&mut self) {
        let Context { library, handle } = *self.context;
        // SAFETY: the handle is owned, and of this kind.
        unsafe {
            match self.kind {
                Kind::Principal => (library.krb5_free_principal)(handle, self.handle),
                Kind::KeyTab => _ = (library.krb5_kt_close)(handle, self.handle),
                Kind::Options => (library.krb5_get_init_creds_opt_free)(handle, self.handle),
                Kind::Cache => _ = (library.krb5_cc_close)(handle, self.handle),
            }
        }
    }
}

/// # Safety
///
/// `text` is null, or ends with a null character.
unsafe fn text_at(text: *const c_char) -> String {
    match text.is_null() {
        true => String::new(),
        // SAFETY: the caller guarantees it.
        false => unsafe { CStr::from_ptr(text) }
            .to_string_lossy()
            .into_owned(),
    }
}
