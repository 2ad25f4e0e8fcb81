//! The macro for the released forms of structs with settings.

/// Declares the released form of a struct, with conversions to and from the inner struct of the same name. A field whose type
/// is itself such a form is followed by `as converted`.
///
/// If the inner struct has further fields, `added { name: default, }` follows, with the value that each gets from a
/// program that knows only the released form.
macro_rules! released_struct {
    (
        $(#[$attribute:meta])*
        pub struct $Name:ident from $module:ident {
            $($field:ident: $Field:ty $(as $mark:ident)?,)*
        }
        $(added { $($added:ident: $default:expr,)* })?
    ) => {
        $(#[$attribute])*
        pub struct $Name {
            $(pub $field: $Field,)*
        }

        impl $Name {
            pub(super) fn into_inner(self) -> $module::$Name {
                $module::$Name {
                    $($field: released_struct!(@into_inner self.$field $(, $mark)?),)*
                    $($($added: $default,)*)?
                }
            }

            fn from_inner(inner: $module::$Name) -> Self {
                Self { $($field: released_struct!(@from_inner inner.$field, $Field $(, $mark)?),)* }
            }
        }
    };
    (@into_inner $value:expr) => { $value };
    (@into_inner $value:expr, converted) => { $value.into_inner() };
    (@from_inner $value:expr, $Field:ty) => { $value };
    (@from_inner $value:expr, $Field:ty, converted) => { <$Field>::from_inner($value) };
}
pub(super) use released_struct;
